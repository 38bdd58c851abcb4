//! Parsers for durations, timestamps and byte sizes on the command line.

use std::{str::FromStr, time::Duration};

use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, Utc};

const SECOND: u128 = 1_000_000_000;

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
    let (mut rest, mut nanos) = (text.trim(), 0_u128);
    loop {
        let (number, unit, after) = term(rest);
        let unit = match unit.to_lowercase().as_str() {
            // `1M` could mean a month.
            "m" if unit == "M" => return None,
            "" if text.trim() == "0" => 0,
            "ns" => 1,
            "us" | "µs" => 1_000,
            "ms" => 1_000_000,
            "s" | "sec" | "secs" | "second" | "seconds" => SECOND,
            "m" | "min" | "mins" | "minute" | "minutes" => 60 * SECOND,
            "h" | "hr" | "hour" | "hours" => 3_600 * SECOND,
            "d" | "day" | "days" => 86_400 * SECOND,
            "w" | "week" | "weeks" => 604_800 * SECOND,
            _ => return None,
        };
        (nanos, rest) = (nanos.checked_add(multiply(number, unit)?)?, after);
        if rest.is_empty() {
            return Some(Duration::new((nanos / SECOND).try_into().ok()?, (nanos % SECOND) as u32));
        }
    }
}

/// Parses a byte size, such as `1024`, `64k`, `1.5MB` or `16MiB`. Only units with `i` are binary.
pub(crate) fn bytes(text: &str) -> Result<u64, &'static str> {
    let size = || {
        let (number, unit, "") = term(text.trim()) else { return None };
        let unit = unit.to_lowercase();
        let unit = unit.strip_suffix('b').unwrap_or(&unit);
        let (prefix, base) = unit.strip_suffix('i').map_or((unit, 1_000_u128), |it| (it, 1_024));
        let power = ["", "k", "m", "g", "t"].iter().position(|known| *known == prefix)?;
        multiply(number, base.pow(power as u32))?.try_into().ok()
    };
    size().ok_or("expected a size in bytes, such as 1024, 64kB or 16MiB")
}

/// Parses bytes per second: a size, with an optional `/s`.
pub(crate) fn byte_rate(text: &str) -> Result<u64, &'static str> {
    bytes(text.trim().trim_end_matches("/s"))
}

/// Splits `text` into a leading number, its unit, and the rest.
fn term(text: &str) -> (&str, &str, &str) {
    let prefix = |text: &str, of: fn(char) -> bool| text.len() - text.trim_start_matches(of).len();
    let (number, rest) = text.split_at(prefix(text, |c| c.is_ascii_digit() || c == '.'));
    let rest = rest.trim_start();
    let (unit, rest) = rest.split_at(prefix(rest, char::is_alphabetic));
    (number, unit, rest.trim_start())
}

/// Multiplies a decimal number by `unit`, rounding down. Returns `None` on overflow.
fn multiply(number: &str, unit: u128) -> Option<u128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    Some(digits.checked_mul(unit)? / 10_u128.checked_pow(fraction.len().try_into().ok()?)?)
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
            ("1w", 604_800_000),
            ("0", 0),
        ] {
            assert_eq!(duration(text), Some(Duration::from_millis(ms)), "{text}");
        }
        let huge = format!("{}w", u64::MAX);
        for text in ["", "5", "h", "-1s", "1h30", "1M", "1y", "1.2.3s", ".s", "1s!", &huge] {
            assert_eq!(duration(text), None, "{text}");
        }
    }

    #[test]
    fn sizes_are_decimal_or_binary() {
        let sizes = ["64", "64B", "64k", "1.5 MB", "16MiB", "1gi", "2KiB/s"].map(byte_rate);
        assert_eq!(sizes, [64, 64, 64_000, 1_500_000, 16 << 20, 1 << 30, 2_048].map(Ok));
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
