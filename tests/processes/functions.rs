//! Tests RPC between real processes while servers are repeatedly killed.

use mosaik_testkit::{RuntimeDir, size};

/// Every call gets the correct response while servers are being killed.
#[test]
fn no_call_is_lost_when_a_server_is_killed() {
    let host = RuntimeDir::new();
    let mut servers = [(); 3].map(|()| host.start_example("calculator", &["serve"]));
    for server in &servers {
        server.wait_for_line("serving");
    }
    let calls = size::pick("10000", "20000");
    // The time for all calls depends on the machine. A lost call ends the program after its timeout.
    let asks = host.start_example("calculator", &["ask", calls]).long_run();
    asks.wait_for_line("first answer");
    for round in 0..4 {
        let server = &mut servers[round % 3];
        server.signal("KILL");
        *server = host.start_example("calculator", &["serve"]);
        server.wait_for_line("serving");
    }
    asks.wait_for_line(&format!("{calls} of {calls} correct"));
}
