//! Tests of the commands `node`, `bench`, `sim`, `man` and `completions`.

use std::fs;

use mosaik::Network;
use mosaik_testkit::{reserved_addr, size, soon};

use crate::{
    host::{Host, next_json},
    network::diagnosis::Order,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_seed_node_introduces_peers_and_keeps_its_id() {
    let host = Host::new();
    let words = "node MOSAIK_NETWORK=shop MOSAIK_LISTEN=127.0.0.1:0 MOSAIK_DATA_DIR=home MOSAIK_BOOTSTRAP= \
                 MOSAIK_INSPECTION=Anybody MOSAIK_NODE_JSON=1 MOSAIK_LOG=error";
    let point = host.start(words);
    let started = next_json(&point, |line| line["event"] == "started");
    let (_, addr) = started["bootstrap"][0].as_str().unwrap().split_once('@').unwrap();
    let till: Network = host.builder("till").with_bootstrap(addr).build().await.unwrap();
    let stock: Network = host.builder("stock").with_bootstrap(addr).build().await.unwrap();
    let (producer, mut consumer) = (till.streams().produce(), stock.streams().consume::<Order>());
    soon(producer.send(Order(7))).await.unwrap();
    assert_eq!(soon(consumer.next()).await.unwrap().0, 7);
    host.expect_output(words, 2, &["already running"]).await;

    let top = host.start(&format!("top --json -n shop -b {addr}"));
    next_json(&top, |line| line["nodes"][0]["name"] == "seed" && line["nodes"][0]["state"] == "up");
    drop(point);
    next_json(&top, |line| {
        line["troubles"][0]["cause"] == "silent" && line["troubles"][0]["nodes"][0] == started["id"]
    });
    assert_eq!(next_json(&host.start(words), |_| true)["id"], started["id"]);
}

#[tokio::test]
async fn a_seed_node_serves_metrics_and_probes() {
    use std::{
        io::{Write as _, read_to_string},
        net::{TcpListener, TcpStream},
    };
    let (host, taken) = (Host::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    let words = |addr| format!("node -n shop -l 127.0.0.1:0 --json --metrics {addr}");
    let ran = host.run(&words(taken.local_addr().unwrap())).await;
    assert!(ran.code == 4 && ran.err.contains("a different address with --metrics"), "{ran:?}");
    let addr = reserved_addr();
    let node = host.start(&words(addr));
    next_json(&node, |line| line["event"] == "started");
    for (path, body) in [("/health", "\nOK"), ("/ready", "\nOK"), ("/metrics", "\nmosaik_links_")] {
        let mut stream = TcpStream::connect(addr).unwrap();
        write!(stream, "GET {path} HTTP/1.0\r\n\r\n").unwrap();
        let response = read_to_string(stream).unwrap();
        assert!(response.starts_with("HTTP/1.1 200") && response.contains(body), "{response}");
    }
}

#[tokio::test]
async fn bench_measures_between_two_processes() {
    let host = Host::new();
    let server = host.start("bench --serve 127.0.0.1:0");
    let line = server.next_line();
    let addr = line.rsplit(' ').next().unwrap();
    let time = size::pick("200ms", "1s");
    let figures = host.run(&format!("bench {addr} --for {time} --size 1000 --json")).await.json();
    for figure in [
        "/round_trips/median_ms",
        "/calls_per_second",
        "/streams/0/items_per_second",
        "/tcp_round_trips/median_ms",
        "/tcp_bytes_per_second",
    ] {
        assert!(figures.pointer(figure).unwrap().as_f64() > Some(0.0), "{figure} of {figures}");
    }
}

#[test]
fn sim_draws_the_same_page_for_the_same_seed() {
    let host = Host::new();
    let simulate = |words| host.start(words).long_run().finish();
    let printed = simulate("sim --seed 3 --for 8s").success();
    assert!(printed.contains("passed") && printed.contains("mosaik-groups-3.html"), "{printed}");
    simulate("sim MOSAIK_SIM_SEED=3 --for 8s -o again.html").success();
    let [page, again] = ["mosaik-groups-3.html", "again.html"]
        .map(|it| fs::read_to_string(host.0.join(it)).unwrap());
    assert!(page == again);
    for part in [r#"<rect class="Leading""#, r#"<rect class="Work""#, r#"<circle class="Fault""#] {
        assert!(page.contains(part), "{part}");
    }
    simulate("sim --for 5s -o nowhere/page.html").fails(2, &["nowhere/page.html"]);
}

#[test]
fn the_timeline_of_a_failure_shows_it_as_text() {
    let (result, timeline) = mosaik_sim::Timeline::record(|| {
        let mut world = mosaik_sim::level2::World::new(1);
        world.spawn_node("a", |host| async move { host.fail("<b>lost</b>") });
        world.run_for(std::time::Duration::from_secs(1)).map(|()| "well")
    });
    let page = timeline.to_html("<b>", &result);
    assert!(
        page.contains("Failed at 0.000 s")
            && page.contains("h0: &lt;b&gt;lost")
            && !page.contains("<b>")
    );
}

#[tokio::test]
async fn help_covers_all_commands_and_hides_secrets() {
    let host = Host::new();
    let man = host
        .expect_output("man", 0, &[".SS \"mosaik ticket issue\"", "MOSAIK_NETWORK", "EXIT STATUS"])
        .await;
    assert!(!man.out.contains("lock-supervisor"));
    for shell in ["bash", "zsh", "fish"] {
        let script =
            host.expect_output(&format!("completions {shell}"), 0, &["bootstrap", "keygen"]).await;
        assert!(!script.out.contains("lock-supervisor"), "{shell}");
    }
    let help = host
        .expect_output("top --help MOSAIK_GUEST_TICKET=hush", 0, &["MOSAIK_GUEST_TICKET"])
        .await;
    assert!(!help.out.contains("hush"));
}
