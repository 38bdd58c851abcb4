//! Tests the display of `mosaik top` against the demo network, in virtual time.

use std::{collections::BTreeSet, time::Duration};

use crossterm::event::KeyCode;
use mosaik::inspect::Cause;

use super::view::View;
use crate::{format, monitor::Demo, overview::Overview};

fn after(demo: &mut Demo, millis: u64) -> Overview {
    Overview::of(&demo.advance(Duration::from_millis(millis)).unwrap())
}

fn screen(view: &mut View, overview: &Overview) -> String {
    view.lines(overview, 80, 24).into_iter().map(|(text, _)| text + "\n").collect()
}

#[test]
fn problems_appear_promptly_and_clear_after_recovery() {
    let mut demo = Demo::new(Demo::NODES);
    // The host `store-1` crashes four seconds after the demo starts.
    let before = after(&mut demo, 3_990);
    assert_eq!(Vec::from_iter(before.troubles.iter().map(|it| it.cause)), [Cause::StuckConsumer]);
    assert_eq!(before.streams[0].state, "backpressure: archive");
    assert_eq!(serde_json::json!(before.streams[0])["state"], "archive holds sensor-1");
    let text = screen(&mut View::default(), &after(&mut demo, 1_500));
    assert!(text.contains("store-1 has not responded") && text.contains("2/3"), "{text}");
    assert!(text.contains("[1] Problems [2] Nodes"), "{text}");

    let overviews: Vec<_> = (0..68).map(|_| after(&mut demo, 1_000)).collect();
    let causes: BTreeSet<_> =
        overviews.iter().flat_map(|it| &it.troubles).map(|it| it.cause).collect();
    assert!(causes.is_superset(&[Cause::NoQuorum, Cause::Clock].into()), "{causes:?}");
    let last = overviews.last().unwrap();
    assert!(last.troubles.is_empty(), "{:#?}", last.troubles);
    // Two sensors send 16 to 23 readings a second.
    assert!((30.0..=48.0).contains(&last.streams[0].rate.unwrap()));
    assert_eq!(last.collections[0].type_name.as_deref(), Some("Map<String,u64>"));
    assert_eq!((last.calls[0].name.as_str(), last.calls[0].providers), ("record", 3));
}

#[test]
fn every_table_fits_every_terminal_size_and_keys_open_details() {
    let overview = after(&mut Demo::new(1_000), 6_000);
    let mut view = View::default();
    for tab in '0'..='8' {
        for key in [KeyCode::Char(tab), KeyCode::End, KeyCode::Enter] {
            assert!(view.press(key.into(), &overview).is_continue());
            for (columns, rows) in [(1, 1), (20, 4), (80, 9), (80, 24), (200, 50)] {
                let lines = view.lines(&overview, columns, rows);
                assert_eq!(lines.len(), rows);
                let fits = |(text, _): &(String, _)| format::width(text) <= columns.max(80);
                assert!(lines.iter().all(fits), "{lines:#?}");
            }
        }
    }
    for key in "2/Sensor-777".chars().map(KeyCode::Char).chain([KeyCode::Enter; 2]) {
        assert!(view.press(key.into(), &overview).is_continue());
    }
    assert!(screen(&mut view, &overview).contains("node sensor-777 in the network demo: up"));
    assert!(view.press(KeyCode::Char('q').into(), &overview).is_break());
}
