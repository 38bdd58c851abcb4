//! The public items of our crates, one per line: everything that programs can name, call, match and
//! build.
//!
//! Every item is reached from the facade: `mosaik::driver` and `mosaik::proto` are whole crates. If
//! a program can match or build something in full (an enum or struct without `#[non_exhaustive]`, a
//! trait without defaults), all its parts are in one line, so that a further part changes the line.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde_json::Value;

use super::render::{bounds, conditions, list, of_type, parameters, path, signature, text, words};

/// Marker traits of the compiler on which programs may rely.
const AUTO: [&str; 2] = ["Send", "Sync"];
/// Traits on which no program can rely.
const UNSEEN: [&str; 2] = ["Drop", "StructuralPartialEq"];
/// Items that are public for tests of this project only.
const FOR_TESTS: [&str; 2] = ["mosaik::proto::mutant", "mosaik_proto::mutant"];
/// The modules in which a crate has what only macros and the other crates of the workspace may use.
const INTERNAL: [&str; 2] = ["internal", "__private"];

/// The JSON of rustdoc for each crate, by the crate's name. It includes hidden items.
pub(super) struct Docs(BTreeMap<String, Crate>);

struct Crate {
    json: Value,
    /// Ids of items by the path of their definition.
    defined: BTreeMap<String, String>,
    /// True if `#[doc(hidden)]` items are treated as absent.
    hides: bool,
}

/// An item, with the crate that its ids belong to.
#[derive(Clone, Copy)]
struct Item<'d> {
    home: &'d Crate,
    value: &'d Value,
}

/// Every public item of the facade, as lines.
#[derive(Debug, Default)]
pub(super) struct Public {
    /// Lines with every part under every path that leads to it.
    pub(super) all: BTreeSet<String>,
    /// Lines with the parts under the shortest path only, to be kept.
    pub(super) short: BTreeSet<String>,
}

impl Docs {
    pub(super) fn new(crates: impl IntoIterator<Item = (String, Value)>) -> Self {
        Self(crates.into_iter().map(|(name, json)| (name, Crate::new(json))).collect())
    }

    /// Makes later listings omit hidden items, as the documentation does.
    pub(super) fn hide(&mut self) {
        for home in self.0.values_mut() {
            home.hides = true;
        }
    }

    /// Lists all items that can be reached from this crate.
    pub(super) fn public(&self, root: &str) -> Public {
        let mut public = Public::default();
        let Some(home) = self.0.get(root) else { return public };
        let mut seen = BTreeSet::new();
        let first = home.item(&home.json["root"]);
        let mut modules = VecDeque::from_iter(first.map(|item| (root.to_owned(), item, vec![])));
        while let Some((place, module, above)) = modules.pop_front() {
            let id = module.identity();
            if above.contains(&id) {
                continue;
            }
            let above = [above, vec![id]].concat();
            for (name, item) in self.children(module) {
                let place = format!("{place}::{name}");
                if INTERNAL.contains(&&*name) || FOR_TESTS.contains(&&*place) {
                    continue;
                }
                let first = item.is_some_and(|item| seen.insert(item.identity()));
                public.add(!first, format!("use {place}"));
                let Some(item) = item else { continue };
                item.lines(&place).into_iter().for_each(|line| public.add(first, line));
                if item.value["inner"].get("module").is_some() {
                    modules.push_back((place, item, above.clone()));
                }
            }
        }
        public
    }

    /// Lists the traits at a crate's root that have a blanket implementation. Those of other
    /// projects count too, because their implementations are unknown.
    pub(super) fn blanket_traits(&self, root: &str) -> BTreeSet<String> {
        let home = self.0.get(root);
        let Some(module) = home.and_then(|home| home.item(&home.json["root"])) else {
            return BTreeSet::new();
        };
        let children = self.children(module).into_iter();
        let ours = children.filter(|(_, item)| item.is_some_and(Item::is_blanket_trait));
        let items = module.ids(&module.value["inner"]["module"]["items"]);
        let foreign = items.map(|item| &item.value["inner"]["use"]).filter(|used| {
            module.home.json["paths"][used["id"].to_string()]["kind"] == "trait"
                && self.resolve(module.home, &used["id"]).is_none()
        });
        ours.map(|(name, _)| name).chain(foreign.map(|used| text(&used["name"]))).collect()
    }

    /// Names and items in a module; `None` for an item of another project.
    fn children<'d>(&'d self, module: Item<'d>) -> Vec<(String, Option<Item<'d>>)> {
        let mut found = Vec::new();
        for item in module.ids(&module.value["inner"]["module"]["items"]) {
            let used = &item.value["inner"]["use"];
            if used.is_null() {
                found.push((text(&item.value["name"]), Some(item)));
                continue;
            }
            let target = self.resolve(item.home, &used["id"]);
            match target {
                Some(target) if target.is_hidden() => {}
                Some(module) if used["is_glob"] == true => found.extend(self.children(module)),
                target => found.push((text(&used["name"]), target)),
            }
        }
        found
    }

    /// Finds an item in this crate or, by its path, in another one of ours.
    fn resolve<'d>(&'d self, home: &'d Crate, id: &Value) -> Option<Item<'d>> {
        home.item(id).or_else(|| {
            let place = place(&home.json["paths"][id.to_string()]);
            let home = self.0.get(place.split("::").next()?)?;
            let id = home.defined.get(&place)?;
            Some(Item { home, value: home.json["index"].get(id)? })
        })
    }
}

impl Public {
    fn add(&mut self, short: bool, line: String) {
        if short {
            self.short.insert(line.clone());
        }
        self.all.insert(line);
    }
}

impl Crate {
    fn new(json: Value) -> Self {
        let paths = json["paths"].as_object().into_iter().flatten();
        let ours = paths.filter(|(_, path)| path["crate_id"] == 0);
        let defined = ours.map(|(id, path)| (place(path), id.clone())).collect();
        Self { json, defined, hides: false }
    }

    fn item(&self, id: &Value) -> Option<Item<'_>> {
        let value = self.json["index"].get(id.to_string())?;
        Some(Item { home: self, value })
    }
}

impl<'d> Item<'d> {
    fn identity(self) -> (usize, String) {
        (std::ptr::from_ref(self.home).addr(), self.value["id"].to_string())
    }

    fn ids(self, ids: &'d Value) -> impl Iterator<Item = Self> {
        list(ids).filter_map(move |id| self.home.item(id)).filter(|item| !item.is_hidden())
    }

    fn is_hidden(self) -> bool {
        let hides = |attribute: &Value| attribute["other"] == "#[doc(hidden)]";
        self.home.hides && list(&self.value["attrs"]).any(hides)
    }

    /// True for a trait that is implemented for a type parameter, or for a reference to one.
    fn is_blanket_trait(self) -> bool {
        self.ids(&self.value["inner"]["trait"]["implementations"]).any(|item| {
            let of = &item.value["inner"]["impl"]["for"];
            of.get("generic").is_some() || of["borrowed_ref"]["type"].get("generic").is_some()
        })
    }

    /// True if some of these fields or variants are private or hidden.
    fn lacks_any(self, ids: &'d Value) -> bool {
        self.ids(ids).count() < list(ids).count()
    }

    /// The lines of this item under this path.
    fn lines(self, place: &str) -> Vec<String> {
        let Some((kind, inner)) =
            self.value["inner"].as_object().and_then(|inner| inner.iter().next())
        else {
            return Vec::new();
        };
        let generics = &inner["generics"];
        let head = format!("{kind} {place}{}{}", parameters(generics), conditions(generics));
        let mut lines = match kind.as_str() {
            "struct" => self.of_struct(place, &head, &inner["kind"]),
            "enum" => self.of_enum(place, &head, inner),
            "trait" => self.of_trait(place, &head, inner),
            "function" => vec![function(place, inner, "")],
            "constant" | "static" => vec![format!("{head}: {}", of_type(&inner["type"]))],
            "type_alias" => vec![format!("{head} = {}", of_type(&inner["type"]))],
            _ => vec![head],
        };
        for item in self.ids(&inner["impls"]) {
            lines.extend(item.of_impl(place, &item.value["inner"]["impl"]));
        }
        lines
    }

    fn is_open(self) -> bool {
        list(&self.value["attrs"]).any(|attribute| attribute == "non_exhaustive")
    }

    fn of_struct(self, place: &str, head: &str, kind: &'d Value) -> Vec<String> {
        if kind == "unit" {
            let parts = if self.is_open() { " { .. }" } else { "" };
            return vec![format!("{head}{parts}")];
        }
        let (fields, hidden) = self.fields(kind);
        let names: Vec<&str> = fields.iter().map(|(name, _)| &**name).collect();
        let parts = if hidden || self.is_open() { "..".to_owned() } else { names.join(", ") };
        let mut lines = vec![format!("{head} {}", braces(&parts))];
        lines.extend(fields.iter().map(|(name, of)| format!("field {place}.{name}: {of}")));
        lines
    }

    /// Public fields by name or number with their types, and whether there are others.
    fn fields(self, kind: &'d Value) -> (Vec<(String, String)>, bool) {
        let (ids, hidden) = match (&kind["tuple"], &kind["plain"], &kind["struct"]) {
            (Value::Null, Value::Null, named) | (Value::Null, named, _) => {
                (&named["fields"], named["has_stripped_fields"] == true)
            }
            (tuple, ..) => (tuple, false),
        };
        let field =
            |item: Self| (text(&item.value["name"]), of_type(&item.value["inner"]["struct_field"]));
        (self.ids(ids).map(field).collect(), hidden || self.lacks_any(ids))
    }

    fn of_enum(self, place: &str, head: &str, inner: &'d Value) -> Vec<String> {
        let variants: Vec<Self> = self.ids(&inner["variants"]).collect();
        let names: Vec<String> = variants.iter().map(|item| text(&item.value["name"])).collect();
        let hidden = inner["has_stripped_variants"] == true || self.lacks_any(&inner["variants"]);
        let parts = if hidden || self.is_open() { "..".to_owned() } else { names.join(", ") };
        let mut lines = vec![format!("{head} {}", braces(&parts))];
        for (item, name) in variants.iter().zip(names) {
            let (fields, hidden) = item.fields(&item.value["inner"]["variant"]["kind"]);
            let mut parts: Vec<String> =
                fields.iter().map(|(name, of)| format!("{name}: {of}")).collect();
            if hidden || item.is_open() {
                parts.push("..".to_owned());
            }
            let parts = if parts.is_empty() {
                String::new()
            } else {
                format!(" {{ {} }}", parts.join(", "))
            };
            lines.push(format!("variant {place}::{name}{parts}"));
        }
        lines
    }

    fn of_trait(self, place: &str, head: &str, inner: &'d Value) -> Vec<String> {
        let mut lines = Vec::new();
        let mut demanded = Vec::new();
        for item in self.ids(&inner["items"]) {
            let (name, inner) = (text(&item.value["name"]), &item.value["inner"]);
            let place = format!("{place}::{name}");
            let (given, line) = if let Some(method) = inner.get("function") {
                (method["has_body"] == true, function(&place, method, ""))
            } else if let Some(of) = inner.get("assoc_type") {
                (!of["type"].is_null(), format!("type {place}: {}", bounds(&of["bounds"])))
            } else {
                let of = &inner["assoc_const"];
                (!of["value"].is_null(), format!("const {place}: {}", of_type(&of["type"])))
            };
            if !given {
                demanded.push(name);
            }
            lines.push(line);
        }
        let above = bounds(&inner["bounds"]);
        lines.push(format!("{head}: {above} {}", braces(&demanded.join(", "))));
        lines
    }

    /// Lines for the methods of an `impl`, or for its trait; none for blanket implementations.
    fn of_impl(self, place: &str, inner: &'d Value) -> Vec<String> {
        let negative = inner["is_negative"] == true;
        if !inner["blanket_impl"].is_null() || negative {
            return Vec::new();
        }
        let generics = &inner["generics"];
        if let Some(of) = inner["trait"].as_object() {
            let name = text(&of["path"]);
            let automatic = inner["is_synthetic"] == true;
            let shown = if automatic { AUTO.contains(&&*name) } else { !UNSEEN.contains(&&*name) };
            let conditions = if automatic { String::new() } else { conditions(generics) };
            if !shown {
                return Vec::new();
            }
            let line = format!("impl {} for {place}{conditions}", path(&inner["trait"]));
            // Associated types, such as the error of `parse`, are promised with the trait.
            let given = |item: Self| {
                let of = &item.value["inner"]["assoc_type"]["type"];
                let name = text(&item.value["name"]);
                (!of.is_null()).then(|| format!("{line}, {name} = {}", of_type(of)))
            };
            let given: Vec<String> = self.ids(&inner["items"]).filter_map(given).collect();
            return [vec![line], given].concat();
        }
        let wants = format!("{}{}", parameters(generics), conditions(generics));
        let of = |item: Self| {
            let (name, inner) = (text(&item.value["name"]), &item.value["inner"]);
            let place = format!("{place}::{name}");
            match inner.get("function") {
                Some(method) => function(&place, method, &wants),
                None => format!("const {place}: {}", of_type(&inner["assoc_const"]["type"])),
            }
        };
        self.ids(&inner["items"]).map(of).collect()
    }
}

/// The line of a function or method; `wants` holds the conditions of the `impl` around it.
fn function(place: &str, inner: &Value, wants: &str) -> String {
    let wants = if wants.is_empty() { String::new() } else { format!(" in impl{wants}") };
    format!("{}fn {place}{}{wants}", words(inner), signature(inner))
}

fn braces(parts: &str) -> String {
    if parts.is_empty() { "{}".to_owned() } else { format!("{{ {parts} }}") }
}

fn place(path: &Value) -> String {
    list(&path["path"]).map(text).collect::<Vec<_>>().join("::")
}
