//! The log of a member: an output that takes no lines, and what a quiet log still has.

use std::{io::Write as _, os::unix::net::UnixStream, process::Stdio};

use mosaik_testkit::{ChildGuard, blocking::eventually};

use super::serving::serve;
use crate::host::Host;

/// Returns an output whose buffer is full, and its reader.
fn blocked() -> (Stdio, UnixStream) {
    let (mut output, reader) = UnixStream::pair().expect("a socket pair");
    output.set_nonblocking(true).expect("a socket");
    while output.write(b".").is_ok() {}
    output.set_nonblocking(false).expect("a socket");
    (std::os::fd::OwnedFd::from(output).into(), reader)
}

fn assert_serves_and_stops(out: Stdio, err: Stdio) {
    let host = Host::new();
    // The unknown variable causes a warning before the log is set up.
    let mut command = host.command("serve data --log debug MOSAIK_UNKNOWN=1");
    let mut member = ChildGuard::spawn(command.stdout(out).stderr(err)).expect("the program runs");
    eventually(|| host.mosaik("create map stock").code == 0);
    host.ok("put stock pears 1");
    member.signal("TERM");
    assert!(member.exited().success());
}

#[test]
fn json_65_a_member_whose_outputs_are_blocked_starts_serves_and_stops() {
    let [(out, _unread), (err, _also_unread)] = [blocked(), blocked()];
    assert_serves_and_stops(out, err);
}

#[cfg(target_os = "linux")]
#[test]
fn json_65_a_member_whose_outputs_are_full_starts_serves_and_stops() {
    let full = || std::fs::File::create("/dev/full").unwrap().into();
    assert_serves_and_stops(full(), full());
}

#[cfg(target_os = "linux")]
#[test]
fn json_65_lost_lines_are_a_metric() {
    use std::{fs::File, io::Read as _, net::TcpStream};

    let (host, addr) = (Host::new(), mosaik_testkit::reserved_addr());
    let mut command = host.command(&format!("serve data --metrics {addr}"));
    command.stdout(Stdio::null()).stderr(File::create("/dev/full").unwrap());
    let _member = ChildGuard::spawn(&mut command).unwrap();
    eventually(|| {
        let Ok(mut server) = TcpStream::connect(addr) else { return false };
        server.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        let mut page = String::new();
        server.read_to_string(&mut page).unwrap();
        let mut counts =
            page.lines().filter(|line| line.starts_with("mosaik_log_lines_dropped_total"));
        counts.any(|line| !line.ends_with(" 0"))
    });
}

#[test]
fn adm_17_a_quiet_log_has_destructive_operations_and_local_backups() {
    let host = Host::new();
    let (member, _) = serve(&host, "data --log warn");
    host.ok("create map stock");
    for file in ["first", "second"] {
        host.ok(&format!("backup data {file}.backup"));
    }
    host.ok("clear stock");
    member.wait_for_log(r#"operation=clear name="stock" outcome=ok"#);
    assert_eq!(
        member.log().matches("caller=local operation=backup").count(),
        2,
        "{}",
        member.log()
    );
}
