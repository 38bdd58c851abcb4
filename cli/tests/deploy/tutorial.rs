//! Types the commands of `docs/guides/tutorial.md` into shells, and compares their output.

use std::{collections::BTreeMap, fs};

use mosaik_sim::netns::Hosts;
use mosaik_testkit::{Process, TempDir};

use crate::deploy::{
    console::{Step, steps},
    host::{self, Host, Spec, set_access, signal_child},
};

const TUTORIAL: &str = include_str!("../../../docs/guides/tutorial.md");
/// The version that the tutorial shows for its first write. The real one depends on the time.
const SHOWN_VERSION: u64 = 1_798_297_949_964_002;
pub(crate) const HOSTS: [&str; 3] = ["a", "b", "c"];

/// Starts a host whose working directory is `home`.
pub(crate) fn start(lan: &Hosts, index: u8, home: &TempDir) -> Host {
    set_access(home, 1000, 1000, 0o700);
    let names = (0..).zip(HOSTS).map(|(index, name)| format!("{} {name}\n", lan.addr(index)));
    // Between hosts, the seeds have to be enough.
    let env = [("HOME", "/tmp"), ("MOSAIK_MDNS", "off"), ("MOSAIK_PORT_MAPPING", "off")];
    let spec = Spec {
        name: HOSTS[usize::from(index)].into(),
        uid: 1000,
        groups: vec![1000],
        env: env.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
        mounts: vec![(home.to_path_buf(), "/tmp".into())],
        command: vec!["cat".into()],
        names: names.collect(),
    };
    Host::start(lan, index, spec)
}

pub(crate) fn open_shell(host: &Host) -> Process {
    Process::start("a shell", &mut host.command("exec bash 2>&1"))
}

/// Runs a command in a shell. It has to succeed, unless the tutorial shows an error.
pub(crate) fn enter(shell: &mut Process, step: &Step<'_>) {
    let before = shell.lines().len();
    shell.say(step.command);
    shell.say(r"printf '\nexit code %s\n' $?");
    let mut lines = shell.find(step.command, |lines| {
        let new = &lines[before..];
        // The shell may report a killed job after this line.
        let end = new.iter().position(|line| line.starts_with("exit code "))?;
        Some(new[..=end].to_vec())
    });
    let succeeded = lines.pop().is_some_and(|line| line == "exit code 0");
    lines.retain(|line| !line.is_empty());
    let shows_error = step.output.iter().any(|line| line.starts_with("mosaik: "));
    assert_eq!(succeeded, !shows_error, "{step:?}: {lines:?}");
    assert!(step.output.is_empty() || lines == step.output, "{step:?}: {lines:?}");
}

/// Returns the version in the output of `mosaik put`.
fn version_in(line: &str) -> Option<u64> {
    line.strip_prefix(r#"{"version":"#)?.strip_suffix('}')?.parse().ok()
}

/// Returns the first code block in a language.
fn block(language: &str) -> &'static str {
    let (_, rest) = TUTORIAL.split_once(&format!("```{language}\n")).expect(language);
    rest.split("```").next().expect("a block")
}

#[test]
fn the_example_is_the_program_of_the_tutorial() {
    let (_, program) = include_str!("../../../examples/kv.rs").split_once("\n\n").unwrap();
    assert_eq!(program, block("rust,no_run"));
}

#[test]
fn the_testing_guide_runs_the_service_of_the_tutorial() {
    let (_, rest) = block("rust,no_run").split_once("#[derive(").unwrap();
    let (service, _) = rest.split_once("#[tokio::main]").unwrap();
    assert!(service.contains("async fn serve("));
    assert!(include_str!("../../../docs/guides/testing.md").contains(service));
}

#[test]
fn data_replicates_on_one_host() {
    let Some(lan) = host::lan(1) else { return };
    let home = TempDir::new();
    let host = start(&lan, 0, &home);
    let mut first = None::<Process>;
    let mut second = open_shell(&host);
    let mut version = 0_u64;
    let sections = ["3. Read and write from a shell", "4. See the data replicate"];
    for step in sections.iter().flat_map(|heading| steps(TUTORIAL, heading)) {
        match (step.prompt, step.command) {
            ("1", "^C") => {
                let mut program = first.take().expect("a program runs in the first terminal");
                signal_child(&program, "INT");
                assert!(program.exited().success());
            }
            ("1", command) => {
                let script = format!("exec {command}")
                    .replace(&SHOWN_VERSION.to_string(), &version.to_string());
                let program = Process::start(command, &mut host.command(&script));
                if command.starts_with("kv serve") {
                    program.wait_for_log("group is online");
                }
                first = Some(program);
            }
            _ if step.output.iter().any(|line| version_in(line) == Some(SHOWN_VERSION)) => {
                enter(&mut second, &Step { output: Vec::new(), ..step });
                version = second.lines().iter().find_map(|it| version_in(it)).expect("a version");
            }
            _ => enter(&mut second, &step),
        }
    }
    let watch = first.expect("the watch runs");
    let line = watch.find("a change", |lines| lines.first().cloned());
    let line = line.replace(&(version + 1).to_string(), &(SHOWN_VERSION + 1).to_string());
    assert_eq!(line, block("json").trim_end());
}

#[test]
fn three_hosts_survive_the_loss_of_one() {
    let Some(lan) = host::lan(3) else { return };
    let homes = HOSTS.map(|_| TempDir::new());
    let hosts: Vec<_> = (0..).zip(&homes).map(|(index, home)| start(&lan, index, home)).collect();
    let mut shells: BTreeMap<_, _> = HOSTS.into_iter().zip(hosts.iter().map(open_shell)).collect();
    let sections = ["5. Run it on three hosts", "6. Lose a host"];
    for step in sections.iter().flat_map(|heading| steps(TUTORIAL, heading)) {
        for (name, shell) in &mut shells {
            if step.prompt.is_empty() || step.prompt == *name {
                enter(shell, &step);
            }
        }
        if let Some(file) = step.command.strip_prefix("mosaik secret generate ") {
            for home in &homes[1..] {
                fs::copy(homes[0].join(file), home.join(file)).unwrap();
                set_access(&home.join(file), 1000, 1000, 0o600);
            }
        }
    }
}
