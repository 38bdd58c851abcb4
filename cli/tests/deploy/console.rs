//! Reads the commands that a page of the manual shows.

/// The page on the files in `deploy/`.
pub(crate) const DEPLOYING: &str = include_str!("../../../docs/operations/deploying-a-service.md");

/// A command in a `console` block, with the output that is shown below it.
#[derive(Debug)]
pub(crate) struct Step<'a> {
    /// The text before `$`, which names a host or a terminal.
    pub(crate) prompt: &'a str,
    pub(crate) command: &'a str,
    pub(crate) output: Vec<&'a str>,
}

/// Returns the commands between a heading and the next one.
pub(crate) fn steps<'a>(page: &'a str, heading: &str) -> Vec<Step<'a>> {
    let (_, section) = page.split_once(&format!("# {heading}\n")).expect(heading);
    let section = section.split("\n##").next().expect("a section");
    let blocks = section.split("```console\n").skip(1).filter_map(|rest| rest.split("```").next());
    let mut steps = Vec::<Step<'_>>::new();
    for line in blocks.flat_map(str::lines) {
        match line.split_once("$ ").filter(|(prompt, _)| prompt.len() <= 1) {
            Some((prompt, command)) => steps.push(Step { prompt, command, output: Vec::new() }),
            None => steps.last_mut().expect("a block starts with a command").output.push(line),
        }
    }
    assert!(!steps.is_empty(), "{heading} has no commands");
    steps
}
