//! The service of `docs/guides/services.md`: each role in processes of its own, behind `mosaik http`.

use std::process::Command;

use mosaik_testkit::{Process, blocking::eventually, example};
use serde_json::{Value, json};

use super::client::Server;
use crate::{common::clear_env, host::Host};

const ACME: &str = "acme-0123456789abcdef";
const ADMIN: &str = "admin-0123456789abcdef";

struct Service {
    host: Host,
    gateway_id: String,
    gateway: Server,
}

impl Service {
    fn new() -> Self {
        let host = Host::new();
        let gateway_id = host.ok("key generate gateway.key");
        host.0.write("http.token", format!("{ADMIN}\nname=acme token={ACME} write=submit\n"));
        let gateway = host.spawn("http -n webhooks -l 0 --key gateway.key --token-file http.token");
        Self { gateway: Server::of(&host, gateway), host, gateway_id }
    }

    fn start(&self, arguments: &str) -> Process {
        let mut command = Command::new(example("webhooks"));
        clear_env(&mut command).args(arguments.split(' ')).current_dir(self.host.0.path());
        Process::start(arguments, command.env("MOSAIK_RUNTIME_DIR", self.host.0.join("book")))
    }

    fn start_api(&self) -> Process {
        self.start(&format!("api {}", self.gateway_id))
    }

    /// Repeats a submission until it succeeds, as the guide permits.
    fn submit(&self, id: u64, url: &str) -> Value {
        let body = json!({ "value": { "id": id, "url": url } }).to_string();
        eventually(|| {
            let response = self.gateway.connect_as(ACME).post("submit/call", &body);
            if response.status == 200 {
                Ok(response.ok()["value"].clone())
            } else {
                Err(response.body)
            }
        })
    }

    fn wait_for_state(&self, id: u64, state: &str) {
        let body = json!({ "key": ["acme", id] }).to_string();
        eventually(|| {
            self.gateway.connect_as(ADMIN).post("states/get", &body).body.contains(state)
        });
    }
}

#[test]
fn the_example_is_the_program_of_the_guide() {
    let (_, program) = include_str!("../../../../examples/webhooks.rs").split_once("\n\n").unwrap();
    let guide = include_str!("../../../../docs/guides/services.md");
    assert!(guide.contains(&format!("```rust,no_run\n{program}```\n")));
}

#[test]
fn json_83_an_event_belongs_to_its_token_and_is_delivered_or_dies_with_its_reason() {
    let service = Service::new();
    let _roles = [service.start("server a"), service.start_api(), service.start("worker")];
    assert_eq!(service.submit(1, "https://example.org/a"), true);
    assert_eq!(service.submit(1, "https://example.org/a"), false);
    service.submit(2, "https://example.org/broken");
    service.wait_for_state(1, "delivered");
    service.wait_for_state(2, "dead");
    let letters = service.host.ok("request -n webhooks hooks dead_letters");
    assert!(letters.contains(r#""deliveries":3"#) && letters.contains("HTTP 500"), "{letters}");

    let event = r#"{"value":{"id":3,"url":"x"}}"#;
    service.gateway.connect_as(ADMIN).post("submit/call", event).fails(422, "application");
}

#[test]
fn each_role_is_stopped_killed_and_run_twice() {
    let service = Service::new();
    let mut first = service.start("server a");
    first.wait_for_log("group is online");
    let _servers = [service.start("server b"), service.start("server c")];
    service.host.ok("groups a --wait redundant");
    let mut apis = [service.start_api(), service.start_api()];
    let mut workers = [service.start("worker"), service.start("worker"), service.start("worker")];
    let mut ids = 0..;
    let mut submit_and = |fault: &mut dyn FnMut()| {
        let batch = Vec::from_iter(ids.by_ref().take(6));
        for id in &batch {
            service.submit(*id, &format!("https://example.org/{}", id % 2));
        }
        fault();
        batch.into_iter().for_each(|id| service.wait_for_state(id, "delivered"));
    };
    submit_and(&mut || {
        for process in [&mut apis[0], &mut workers[0]] {
            process.signal("TERM");
            assert!(process.exited().success());
        }
    });
    submit_and(&mut || first.kill());
    submit_and(&mut || {
        apis[0] = service.start_api();
        apis[1].kill();
        workers[1].kill();
    });
    submit_and(&mut || ());
}
