//! Tests of the `exp`, `nbf` and `iat` claims. An invalid value is never treated as absent.

use std::time::Duration;

use mosaik_proto::tickets::{Expiration, Refusal};
use mosaik_tickets::ChronoDuration;

use crate::common::*;

const INVALID_TIMES: [&str; 10] = [
    r#""1800000060""#,
    "null",
    "[1800000060]",
    "true",
    "{}",
    "-1",
    "-0",
    "9007199254740993",
    "18446744073709551616",
    "1e300",
];

#[test]
fn invalid_expiry_times() {
    for odd in INVALID_TIMES {
        let token = token(HS256, claims(&format!("\"exp\":{odd}")));
        assert_eq!(judge(&validator(), &token), Err(Refusal::Malformed), "{odd}");
        let endless = validator().allow_non_expiring();
        assert_eq!(judge(&endless, &token), Err(Refusal::Malformed), "{odd} is not absent");
    }
}

#[test]
fn invalid_start_times() {
    for odd in INVALID_TIMES {
        for name in ["nbf", "iat"] {
            let token = token(HS256, claims(&format!("\"{name}\":{odd}")));
            assert_eq!(reason(token), Refusal::Malformed, "{name} {odd}");
        }
    }
}

#[test]
fn an_out_of_range_number() {
    let long = format!("\"exp\":1{}", "0".repeat(400));
    assert_eq!(reason(token(HS256, claims(&long))), Refusal::Malformed);
}

#[test]
fn milliseconds_in_place_of_seconds() {
    let token = token(HS256, claims(&format!("\"exp\":{}", (NOW + 60) * 1_000)));
    assert_eq!(reason(token), Refusal::Malformed);
}

#[test]
fn the_last_second() {
    let token = token(HS256, claims(&format!("\"exp\":{NOW}")));
    assert_eq!(judge_at(&validator(), &token, at(NOW - 1)), Ok(Expiration::at(at(NOW))));
    assert_eq!(judge_at(&validator(), &token, at(NOW)), Err(Refusal::Expired));
    assert_eq!(reason(self::token(HS256, claims("\"exp\":0"))), Refusal::Expired);
}

#[test]
fn non_expiring_tickets() {
    let endless = token(HS256, format!(r#"{{"sub":"{}"}}"#, peer(1)));
    assert_eq!(reason(&endless), Refusal::Endless);
    assert_eq!(judge(&validator().allow_non_expiring(), &endless), Ok(Expiration::Never));
    let short = validator().allow_non_expiring().max_lifetime(Duration::from_secs(60));
    assert_eq!(
        judge(&short, &endless),
        Err(Refusal::TooLong),
        "a non-expiring ticket exceeds any maximum lifetime"
    );
}

#[test]
fn a_ticket_is_rejected_before_nbf() {
    let token = token(HS256, claims(&format!("\"nbf\":{}", NOW + 1)));
    let exact = validator().leeway(Duration::ZERO);
    assert_eq!(judge(&exact, &token), Err(Refusal::Early));
    assert!(judge_at(&exact, &token, at(NOW + 1)).is_ok());
    assert_eq!(judge_at(&validator(), &token, at(NOW - 60)), Err(Refusal::Early));
    assert!(judge_at(&validator(), &token, at(NOW - 59)).is_ok(), "the default is a minute");
}

#[test]
fn leeway_has_exact_edges() {
    let token = token(HS256, claims(&format!("\"exp\":{NOW},\"nbf\":{}", NOW - 100)));
    let lenient = validator().leeway(Duration::from_secs(5));
    let end = Expiration::at(at(NOW + 5));
    assert_eq!(judge_at(&lenient, &token, at(NOW + 4)), Ok(end));
    assert_eq!(judge_at(&lenient, &token, at(NOW + 5)), Err(Refusal::Expired));
    assert_eq!(judge_at(&lenient, &token, at(NOW - 105)), Ok(end));
    assert_eq!(judge_at(&lenient, &token, at(NOW - 106)), Err(Refusal::Early));
}

#[test]
fn leeway_has_a_maximum() {
    let token = token(HS256, claims(&format!("\"exp\":{NOW}")));
    let lenient = validator().leeway(ChronoDuration::days(1));
    assert!(judge_at(&lenient, &token, at(NOW + 299)).is_ok());
    assert_eq!(judge_at(&lenient, &token, at(NOW + 300)), Err(Refusal::Expired));
}

#[test]
fn max_lifetime_is_enforced() {
    let token = token(HS256, claims(""));
    assert!(judge(&validator().max_lifetime(Duration::from_secs(60)), &token).is_ok());
    let short = validator().max_lifetime(Duration::from_secs(59));
    assert_eq!(judge(&short, &token), Err(Refusal::TooLong));
}

#[test]
fn max_age_is_enforced() {
    let fresh = validator().max_age(Duration::from_secs(30));
    let token = |issued: u64| token(HS256, claims(&format!("\"iat\":{issued}")));
    let end = Expiration::at(at(NOW + 30));
    assert_eq!(judge(&fresh, token(NOW)), Ok(end), "the ticket expires at its maximum age");
    assert_eq!(judge(&fresh, token(NOW - 30)), Err(Refusal::TooOld));
    assert_eq!(
        judge(&fresh, token(NOW + 61)),
        Err(Refusal::Early),
        "a future `iat` does not bypass the maximum age"
    );
    assert_eq!(judge(&fresh, self::token(HS256, claims(""))), Err(Refusal::TooOld));
}
