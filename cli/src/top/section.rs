//! The sections of `top`: which columns each has, and what stands in them.

use mosaik::inspect::Role;

use crate::{
    picture::{Kind, Node, Picture, Subject, Trouble},
    table::{self, Column},
    watch::State,
    words,
};

/// A list of the picture.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Section {
    Troubles,
    Nodes,
    Subjects(Kind),
}

/// One row of a section.
#[derive(Clone, Copy)]
pub(super) enum Row<'a> {
    Trouble(&'a Trouble),
    Node(&'a Node),
    Subject(&'a Subject),
}

/// How a line stands out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tone {
    Plain,
    Head,
    Bad,
    Doubtful,
    Faint,
    Marked,
}

impl Section {
    pub(super) const ALL: [Self; 6] = [
        Self::Troubles,
        Self::Nodes,
        Self::Subjects(Kind::Stream),
        Self::Subjects(Kind::Group),
        Self::Subjects(Kind::Collection),
        Self::Subjects(Kind::Function),
    ];

    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::Troubles => "Problems",
            Self::Nodes => "Nodes",
            Self::Subjects(Kind::Stream) => "Streams",
            Self::Subjects(Kind::Group) => "Groups",
            Self::Subjects(Kind::Collection) => "Collections",
            Self::Subjects(Kind::Function) => "Calls",
        }
    }

    pub(super) fn len(self, picture: &Picture) -> usize {
        self.rows(picture).len()
    }

    pub(super) fn rows(self, picture: &Picture) -> Vec<Row<'_>> {
        match self {
            Self::Troubles => picture.troubles.iter().map(Row::Trouble).collect(),
            Self::Nodes => picture.nodes.iter().map(Row::Node).collect(),
            Self::Subjects(kind) => picture.subjects(kind).iter().map(Row::Subject).collect(),
        }
    }
}

/// A head with this title and a line for each row, within `room` columns.
pub(super) fn table(title: String, rows: &[Row<'_>], networks: bool, room: usize) -> Vec<String> {
    let mut columns = Vec::new();
    let mut cells = Vec::new();
    for row in rows {
        let shown =
            row.cells().into_iter().filter(|(column, _)| networks || column.title != "NETWORK");
        let texts: Vec<_>;
        (columns, texts) = shown.unzip();
        cells.push(texts);
    }
    if columns.is_empty() {
        return vec![title];
    }
    let titles = columns[1..].iter().map(|column: &Column| column.title.to_owned());
    cells.insert(0, [title].into_iter().chain(titles).collect());
    table::lines(&columns, &cells, room)
}

/// The whole picture as text, with all columns and nothing cut.
pub(super) fn plain(picture: &Picture) -> String {
    let sections = Section::ALL.into_iter().filter(|section| section.len(picture) > 0);
    let sections = sections.map(|section| {
        let title = section.title().to_uppercase();
        let lines = match section {
            // Scripts match this heading, which is also the key in JSON.
            Section::Troubles => ["TROUBLES".to_owned()]
                .into_iter()
                .chain(picture.troubles.iter().flat_map(Trouble::describe))
                .collect(),
            _ => table(title, &section.rows(picture), true, usize::MAX),
        };
        lines.join("\n") + "\n"
    });
    sections.collect::<Vec<_>>().join("\n")
}

/// A hint for the user if the picture lacks something. `nobody` is the text for no nodes at all.
pub(super) fn note(picture: &Picture, nobody: &str) -> Option<String> {
    match picture.nodes.iter().filter(|node| node.state == State::Private).count() {
        _ if picture.nodes.is_empty() && picture.troubles.is_empty() => Some(nobody.into()),
        0 => None,
        _ => Some(
            "On private nodes inspection is disabled. Enable it with `with_inspection` or MOSAIK_INSPECTION=anybody.".into(),
        ),
    }
}

impl Row<'_> {
    /// A text that stays the same for this row from one picture to the next.
    pub(super) fn key(self) -> String {
        match self {
            Self::Trouble(it) => format!("{:?} {:?} {:?}", it.cause, it.subject, it.nodes.last()),
            Self::Node(it) => format!("{} {}", it.network, it.id),
            Self::Subject(it) => format!("{} {}", it.network, it.name),
        }
    }

    /// True if the row has this text, which is in lower case.
    pub(super) fn matches(self, text: &str) -> bool {
        text.is_empty() || self.cells().iter().any(|(_, cell)| cell.to_lowercase().contains(text))
    }

    pub(super) fn tone(self) -> Tone {
        match self {
            Self::Node(node) => match node.state {
                State::Silent | State::Lost => Tone::Bad,
                State::Refuses => Tone::Doubtful,
                State::Up | State::Private => Tone::Plain,
                State::New | State::Left => Tone::Faint,
            },
            Self::Trouble(_) | Self::Subject(Subject { trouble: Some(_), .. }) => Tone::Bad,
            Self::Subject(subject) if subject.state == "ok" => Tone::Plain,
            Self::Subject(_) => Tone::Doubtful,
        }
    }

    /// All that is known of the row, its troubles first.
    pub(super) fn details(self, picture: &Picture) -> Vec<String> {
        let mut lines = Vec::new();
        for trouble in &picture.troubles {
            let belongs = match self {
                Self::Trouble(this) => std::ptr::eq(this, trouble),
                Self::Node(node) => trouble.nodes.contains(&node.id),
                Self::Subject(subject) => subject.has(trouble),
            };
            if belongs {
                lines.extend(trouble.describe().into_iter().chain([String::new()]));
            }
        }
        let subjects = Kind::ALL.into_iter().flat_map(|kind| picture.subjects(kind));
        match self {
            Self::Trouble(trouble) => {
                lines
                    .extend(subjects.filter(|it| it.has(trouble)).flat_map(|it| it.describe(None)));
            }
            Self::Node(node) => {
                lines.extend(node.describe(&picture.nodes));
                let own = subjects.filter(|it| it.parts.iter().any(|part| part.id == node.id));
                lines.extend(own.flat_map(|subject| subject.describe(Some(node.id))));
            }
            Self::Subject(subject) => lines.extend(subject.describe(None)),
        }
        lines
    }

    fn cells(self) -> Vec<(Column, String)> {
        match self {
            Self::Trouble(trouble) => vec![(Column::text("", 0), trouble.headline())],
            Self::Node(node) => node_cells(node),
            Self::Subject(subject) => subject_cells(subject),
        }
    }
}

fn or_dash<T>(value: Option<T>, show: impl FnOnce(T) -> String) -> String {
    value.map(show).filter(|text| !text.is_empty()).unwrap_or_else(|| "-".into())
}

fn node_cells(node: &Node) -> Vec<(Column, String)> {
    // Less than this is the noise of the measurement.
    let clock = |ms: i64| match ms {
        -49..50 => "ok".into(),
        _ => {
            format!("{}{}", if ms < 0 { '-' } else { '+' }, words::millis(ms.unsigned_abs() as f64))
        }
    };
    let address = node.entry.address().addrs.iter().min_by_key(|addr| addr.ip().is_loopback());
    vec![
        (Column::text("", 0), node.name.clone()),
        (Column::text("NETWORK", 2), node.network.clone()),
        (Column::text("ID", 3), words::short(node.id)),
        (Column::text("STATE  ", 0), node.state.word().into()),
        (Column::number("RTT", 0, 5), or_dash(node.rtt_ms, words::millis)),
        (Column::number("CLOCK", 1, 7), or_dash(node.clock_ms, clock)),
        (Column::text("VERSION", 1), or_dash(node.version.as_ref(), String::clone)),
        (Column::number("UP", 3, 6), or_dash(node.uptime_ms, |ms| words::millis(ms as f64))),
        (Column::number("PEERS", 4, 5), or_dash(node.peers, |peers| peers.to_string())),
        (Column::text("REACH", 4), node.reach.into()),
        (Column::text("ADDRESS", 5), or_dash(address, ToString::to_string)),
        (Column::text("TAGS", 7), or_dash(Some(&node.tags), |tags| tags.join(","))),
    ]
}

fn subject_cells(subject: &Subject) -> Vec<(Column, String)> {
    let reported = subject.live().next().is_some();
    let count = |count: u64| or_dash(reported.then_some(count as f64), words::amount);
    let (providers, users) = (subject.providers.to_string(), count(subject.users as u64));
    let (rate, lag) = (or_dash(subject.rate, words::amount), count(subject.lag));
    let mut cells = vec![
        (Column::text("", 0), subject.name.clone()),
        (Column::text("NETWORK", 4), subject.network.clone()),
        (Column::text("TYPE", 6), or_dash(subject.type_name.as_ref(), String::clone)),
    ];
    let group = subject.group.as_ref();
    match subject.kind {
        Kind::Stream => cells.extend([
            (Column::number("PROD", 1, 4), providers),
            (Column::number("CONS", 1, 4), users),
            (Column::number("ITEMS/S", 0, 5), rate),
            (Column::number("BYTES/S", 2, 5), or_dash(subject.bytes_per_second, words::bytes)),
            (Column::number("LAG", 0, 4), lag),
            (Column::number("MISSED", 5, 4), count(subject.failed)),
        ]),
        Kind::Function => cells.extend([
            (Column::number("HANDLERS", 1, 4), providers),
            (Column::number("CALLERS", 3, 4), users),
            (Column::number("CALLS/S", 0, 5), rate),
            (Column::number("TIME", 1, 5), or_dash(answer_time(subject), words::millis)),
            (Column::number("OPEN", 2, 4), lag),
            (Column::number("FAILED", 2, 4), count(subject.failed)),
        ]),
        Kind::Group | Kind::Collection => cells.extend([
            (
                Column::text("LEADER", 0),
                or_dash(group.and_then(|it| it.leader.as_ref()), String::clone),
            ),
            (
                Column::number("VOTERS", 1, 5),
                or_dash(group, |it| format!("{}/{}", it.voters - it.missing.len(), it.voters)),
            ),
            (Column::number("MEMBERS", 5, 4), providers),
            (Column::number("TERM", 6, 4), or_dash(group, |it| it.term.to_string())),
            (Column::number("APPLIED", 5, 7), or_dash(group, |it| it.applied.to_string())),
            (Column::number("CMD/S", 1, 5), rate),
            (Column::number("LAG", 1, 4), lag),
            (Column::number("DISK", 2, 6), disk(subject)),
        ]),
    }
    cells.push((Column::text("STATE", 0), subject.state.clone()));
    cells
}

/// The mean of the times that callers measure for their handlers.
fn answer_time(subject: &Subject) -> Option<f64> {
    let handlers =
        subject.live().filter(|part| part.role == Role::Caller).flat_map(|part| &part.partners);
    let times: Vec<_> = handlers.map(|handler| handler.wait_ms).filter(|ms| *ms > 0.0).collect();
    (!times.is_empty()).then(|| times.iter().sum::<f64>() / times.len() as f64)
}

/// The size of the largest store, as far as it is known.
fn disk(subject: &Subject) -> String {
    let members = subject.parts.iter().filter_map(|part| part.member.as_ref());
    match members.filter(|member| member.unsynced.is_some()).map(|member| member.disk_bytes).max() {
        Some(Some(size)) => words::bytes(size as f64),
        Some(None) => "yes".into(),
        None => "memory".into(),
    }
}
