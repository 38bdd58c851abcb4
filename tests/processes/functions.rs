//! Tests RPC between real processes while servers are repeatedly killed.

use std::time::{Duration, Instant};

use crate::support::{Process, RuntimeDir};

const TIMEOUT: Duration = Duration::from_secs(100);

fn wait_for_line(process: &Process, line: &str) {
    process.find(line, Instant::now() + TIMEOUT, |lines| {
        lines.iter().find(|it| it.contains(line)).map(drop)
    });
}

/// Every call gets the correct response while servers are being killed.
#[test]
fn no_call_is_lost_when_a_server_is_killed() {
    let host = RuntimeDir::new();
    let mut servers = [(); 3].map(|()| host.start_example("calculator", &["serve"]));
    servers.iter().for_each(|server| wait_for_line(server, "serving"));
    let asks = host.start_example("calculator", &["ask", "20000"]);
    wait_for_line(&asks, "first answer");
    for round in 0..4 {
        let server = &mut servers[round % 3];
        server.signal("KILL");
        *server = host.start_example("calculator", &["serve"]);
        wait_for_line(server, "serving");
    }
    wait_for_line(&asks, "20000 of 20000 correct");
}
