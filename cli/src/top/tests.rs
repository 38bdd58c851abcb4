//! The view of the demo, in virtual time.

use std::{collections::BTreeSet, time::Duration};

use crossterm::event::KeyCode;
use mosaik::inspect::Cause;

use super::view::View;
use crate::{picture::Picture, watch::Demo, words};

fn after(demo: &mut Demo, millis: u64) -> Picture {
    Picture::of(&demo.advance(Duration::from_millis(millis)).unwrap())
}

fn screen(view: &mut View, picture: &Picture) -> String {
    view.lines(picture, 80, 24).into_iter().map(|(text, _)| text + "\n").collect()
}

#[test]
fn faults_show_in_time_and_go_when_they_are_over() {
    let mut demo = Demo::new(Demo::NODES);
    // The first store crashes four seconds after the beginning.
    let before = after(&mut demo, 3_990);
    assert_eq!(Vec::from_iter(before.troubles.iter().map(|it| it.cause)), [Cause::StuckConsumer]);
    assert_eq!(before.streams[0].state, "archive holds sensor-1");
    let text = screen(&mut View::default(), &after(&mut demo, 1_500));
    assert!(text.contains("store-1 has been silent") && text.contains("2/3"), "{text}");
    assert!(text.contains("[1] Problems [2] Nodes"), "{text}");

    let pictures: Vec<_> = (0..68).map(|_| after(&mut demo, 1_000)).collect();
    let causes: BTreeSet<_> =
        pictures.iter().flat_map(|it| &it.troubles).map(|it| it.cause).collect();
    assert!(causes.is_superset(&[Cause::NoQuorum, Cause::Clock].into()), "{causes:?}");
    let last = pictures.last().unwrap();
    assert!(last.troubles.is_empty(), "{:#?}", last.troubles);
    // Two sensors send 16 to 23 readings a second.
    assert!((30.0..=48.0).contains(&last.streams[0].rate.unwrap()));
    assert_eq!(last.collections[0].type_name.as_deref(), Some("Map<String,u64>"));
    assert_eq!((last.calls[0].name.as_str(), last.calls[0].providers), ("record", 3));
}

#[test]
fn every_list_fits_every_window_and_keys_lead_to_details() {
    let picture = after(&mut Demo::new(1_000), 6_000);
    let mut view = View::default();
    for tab in '0'..='6' {
        for key in [KeyCode::Char(tab), KeyCode::End, KeyCode::Enter] {
            assert!(view.press(key.into(), &picture).is_continue());
            for (columns, rows) in [(1, 1), (20, 4), (80, 9), (80, 24), (200, 50)] {
                let lines = view.lines(&picture, columns, rows);
                assert_eq!(lines.len(), rows);
                let fits = |(text, _): &(String, _)| words::width(text) <= columns.max(80);
                assert!(lines.iter().all(fits), "{lines:#?}");
            }
        }
    }
    for key in "2/Sensor-777".chars().map(KeyCode::Char).chain([KeyCode::Enter; 2]) {
        assert!(view.press(key.into(), &picture).is_continue());
    }
    assert!(screen(&mut view, &picture).contains("node sensor-777 in the network demo: up"));
    assert!(view.press(KeyCode::Char('q').into(), &picture).is_break());
}
