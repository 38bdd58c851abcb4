//! `mosaik serve --http`.

use super::client::Server;
use crate::host::Host;

#[test]
fn a_member_creates_and_drops_names_over_http_and_stops_gracefully() {
    let host = Host::new();
    let mut server = Server::of(&host, host.spawn("serve data --http 0 --token-file http.token"));
    let create =
        |kind: &str| server.post("_names/create", format!(r#"{{"name":"stock","kind":"{kind}"}}"#));
    assert_eq!(create("map").ok()["created"], true);
    assert_eq!([create("queue").status, create("tree").status], [409, 400]);
    server.post("stock/put", r#"{"key":"k","value":{"b":1e400,"a":0.10}}"#).ok();
    let read = server.post("stock/get", r#"{"key":"k"}"#);
    assert!(read.body.starts_with(r#"{"value":{"b":1e400,"a":0.10},"#), "{read:?}");
    let description = server.connect().request("GET /openapi.json").ok();
    assert!(description["paths"]["/v1/_names/drop"].is_object());
    server.post("_names/drop", r#"{"name":"stock"}"#).ok();
    assert_eq!(server.post("stock/get", r#"{"key":"k"}"#).status, 404);
    server.running.signal("TERM");
    assert!(server.running.exited().success());
}
