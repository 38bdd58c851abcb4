//! Parsers for durations, timestamps and byte sizes on the command line.

use std::{str::FromStr, time::Duration};

use bytesize::ByteSize;
use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, Utc};

/// A duration argument, such as `500ms`, `90s`, `1.5h`, `1h30m` or `1w`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DurationArg(pub(crate) Duration);

impl FromStr for DurationArg {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let duration = duration(text).map(Self);
        duration.ok_or("expected a duration with a unit, such as 500ms, 90s, 1h30m, 7d or 1w")
    }
}

fn duration(text: &str) -> Option<Duration> {
    // `humantime` reads `1M` as a month, gives months and years an average length, and reads `1 30m`
    // as 130 minutes.
    let is_calendar = |unit: &str| {
        unit == "M" || ["mo", "y"].iter().any(|start| unit.to_lowercase().starts_with(start))
    };
    let has_gap = |number: &str| number.split_whitespace().nth(1).is_some();
    if text.split(|c: char| !c.is_alphabetic()).any(is_calendar)
        || text.split(char::is_alphabetic).any(has_gap)
    {
        return None;
    }
    humantime::parse_duration(&text.trim().to_lowercase()).ok()
}

/// Parses a byte size, such as `1024`, `64k`, `1.5MB` or `16MiB`. Only units with `i` are binary.
pub(crate) fn bytes(text: &str) -> Result<u64, &'static str> {
    // `bytesize` saturates where a size overflows.
    let size = text.trim().parse().ok().map(|ByteSize(size)| size).filter(|size| *size < u64::MAX);
    size.ok_or("expected a size in bytes, such as 1024, 64kB or 16MiB")
}

/// Parses bytes per second: a size, with an optional `/s`.
pub(crate) fn byte_rate(text: &str) -> Result<u64, &'static str> {
    bytes(text.trim().trim_end_matches("/s"))
}

/// A timestamp argument: a date, a date and time, or Unix seconds. The default time zone is UTC.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timestamp(pub(crate) DateTime<Utc>);

impl FromStr for Timestamp {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let text = text.trim();
        let time = match text.parse() {
            // As Unix seconds, `2030` and `20300131` would both be in 1970.
            Ok(1_000..100_000_000) => return Err("ambiguous; write a date such as 2030-01-31"),
            Ok(seconds) => DateTime::from_timestamp(seconds, 0),
            Err(_) => date(text),
        };
        let time = time.filter(|time| (1970..=9999).contains(&time.year())).map(Self);
        time.ok_or("expected 2030-01-31, 2030-01-31T12:00:00Z or Unix seconds, from 1970 to 9999")
    }
}

fn date(text: &str) -> Option<DateTime<Utc>> {
    if let Ok(time) = text.parse() {
        return Some(time);
    }
    let text = text.trim_end_matches('Z').replace(' ', "T");
    let parse = |format| NaiveDateTime::parse_from_str(&text, format).ok();
    let time = ["%Y-%m-%dT%H:%M:%S%.f", "%Y-%m-%dT%H:%M"].into_iter().find_map(parse);
    Some(time.or_else(|| text.parse::<NaiveDate>().ok()?.and_hms_opt(0, 0, 0))?.and_utc())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_units_and_can_be_combined() {
        for (text, ms) in [
            ("500ms", 500),
            (" 90s\n", 90_000),
            ("1h30m", 5_400_000),
            ("1h 30min", 5_400_000),
            ("1.5H", 5_400_000),
            ("2 days", 172_800_000),
            ("1MS", 1),
            ("0.25m", 15_000),
            ("1w", 604_800_000),
            ("0", 0),
        ] {
            assert_eq!(duration(text), Some(Duration::from_millis(ms)), "{text}");
        }
        let huge = format!("{}w", u64::MAX);
        for text in [
            "", "5", "h", "-1s", "1h30", "1M", "1h30M", "1month", "1y", "1 30m", "1.2.3s", ".s",
            "1s!", &huge,
        ] {
            assert_eq!(duration(text), None, "{text}");
        }
    }

    #[test]
    fn sizes_are_decimal_or_binary() {
        let sizes =
            ["64", "64B", "64k", "1.5 MB", "16MiB", "1gi", "2KiB/s", "2.01k"].map(byte_rate);
        assert_eq!(sizes, [64, 64, 64_000, 1_500_000, 16 << 20, 1 << 30, 2_048, 2_010].map(Ok));
        for text in ["", "MiB", "-1", "1Mbit", "1k1", "99999999TiB"] {
            assert!(bytes(text).is_err(), "{text}");
        }
    }

    #[test]
    fn timestamps_are_dates_or_plausible_unix_seconds() {
        let parse = |text: &str| text.parse().map(|Timestamp(time)| time.timestamp());
        for text in [
            "1896048000",
            "2030-01-31",
            "2030-01-31 00:00",
            "2030-01-31T00:00:00",
            "2030-01-31T00:00:00Z",
            "2030-01-31T02:00:00+02:00",
            "2030-01-31 00:00:00 UTC",
        ] {
            assert_eq!(parse(text), Ok(1_896_048_000), "{text}");
        }
        for text in ["2030", "20300131", "1896048000000", "-5", "30-01-31", "2030-02-30", "soon"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
