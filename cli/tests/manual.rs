//! Checks that the subcommands and options in the manual exist, also on pages that no test runs.

use std::{collections::BTreeMap, fs, path::Path};

use crate::common::mosaik;

const FOLDERS: [&str; 5] = ["", "docs", "docs/guides", "docs/operations", "docs/reference"];
/// The words after which `mosaik` is a program.
const BEFORE_COMMAND: [&str; 5] = ["|", "&&", "--", "sudo", "until"];
/// The words that end its arguments.
const AFTER_COMMAND: [&str; 5] = ["|", "&&", "--", "||", "#"];

/// Returns the commands of a page's shell blocks, and its code spans.
fn shell_lines(page: &str) -> Vec<String> {
    let mut lines = Vec::new();
    let mut language = None;
    for line in page.replace("\\\n", " ").lines() {
        if let Some(name) = line.trim_start().strip_prefix("```") {
            language = language.is_none().then(|| name.to_owned());
            continue;
        }
        match language.as_deref() {
            None => lines.extend(line.split('`').skip(1).step_by(2).map(str::to_owned)),
            Some("sh") => lines.push(line.to_owned()),
            Some("console") => lines.extend(line.split_once("$ ").map(|(_, rest)| rest.to_owned())),
            Some(_) => {}
        }
    }
    lines
}

/// Returns the arguments of each call of `mosaik` in a line.
fn calls(line: &str) -> Vec<Vec<String>> {
    let line = line.replace("$(", " | ").replace([')', ';'], " | ");
    let words: Vec<_> = line.split_whitespace().collect();
    let is_call = |at: &usize| {
        words[*at] == "mosaik" && (*at == 0 || BEFORE_COMMAND.contains(&words[*at - 1]))
    };
    let arguments = |at: usize| {
        let own = words[at + 1..].iter().take_while(|word| !AFTER_COMMAND.contains(word));
        own.map(|word| (*word).to_owned()).collect()
    };
    (0..words.len()).filter(is_call).map(arguments).collect()
}

/// The help texts, by subcommand.
#[derive(Default)]
struct Help(BTreeMap<String, String>);

impl Help {
    fn of(&mut self, subcommand: &str) -> &str {
        let run = || mosaik(Path::new("."), &format!("{subcommand} --help"), "").1;
        self.0.entry(subcommand.to_owned()).or_insert_with(run)
    }

    /// Returns the first argument that the CLI does not know.
    fn find_unknown<'a>(&mut self, arguments: &'a [String]) -> Option<&'a String> {
        let mut subcommand = String::new();
        for word in arguments.iter().take_while(|word| word.starts_with(char::is_lowercase)) {
            let Some((_, listed)) = self.of(&subcommand).split_once("\nCommands:") else { break };
            if !listed.lines().any(|line| line.split_whitespace().next() == Some(word)) {
                return Some(word);
            }
            subcommand = format!("{subcommand} {word}");
        }
        let help = self.of(&subcommand);
        let known: Vec<_> = help.split(|c: char| !c.is_alphanumeric() && c != '-').collect();
        let mut options = arguments.iter().filter(|word| word.starts_with("--"));
        options.find(|option| !known.contains(&option.split('=').next().unwrap_or(option)))
    }
}

#[test]
fn the_commands_of_the_manual_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut help = Help::default();
    let mut count = 0;
    let mut faults = Vec::new();
    for entry in FOLDERS.iter().flat_map(|folder| fs::read_dir(root.join(folder)).unwrap()) {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|extension| extension != "md") {
            continue;
        }
        for line in shell_lines(&fs::read_to_string(&path).unwrap()) {
            for arguments in calls(&line) {
                count += 1;
                if let Some(unknown) = help.find_unknown(&arguments) {
                    faults.push(format!("{}: `{unknown}` in `{line}`", path.display()));
                }
            }
        }
    }
    assert!(count > 200, "only {count} commands were found");
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn the_man_page_and_the_completions_have_every_command_of_the_help() {
    let [help, man, bash] =
        ["--help", "man", "completions bash"].map(|it| mosaik(Path::new("."), it, "").1);
    let listed = help.lines().take_while(|line| *line != "Options:");
    let names = Vec::from_iter(listed.filter_map(|it| it.strip_prefix("    ")?.split(' ').next()));
    assert!(names.len() > 40, "{help}");
    for name in names.into_iter().filter(|name| *name != "help") {
        assert!(man.contains(&format!(".SS \"mosaik {name}")), "{name}");
        assert!(bash.contains(&format!("mosaik,{name})")), "{name}");
    }
}

#[test]
fn an_unknown_subcommand_or_option_is_found() {
    let page = "`mosaik key make`\n```console\na$ x=$(mosaik get --stal m) | mosaik ls --help\n```";
    let mut help = Help::default();
    let all: Vec<_> = shell_lines(page).iter().flat_map(|line| calls(line)).collect();
    let unknown: Vec<_> = all.iter().map(|call| help.find_unknown(call).cloned()).collect();
    assert_eq!(unknown, [Some("make".into()), Some("--stal".into()), None]);
}
