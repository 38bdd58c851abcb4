//! JSON-60 and JSON-61

use mosaik::json::internal::Verb;

use super::*;

const OLD: &str = "0123456789abcdef0123";
const NEW: &str = "fedcba9876543210fedc";

fn secrets(parsed: &Parsed) -> Vec<&str> {
    parsed.tokens.iter().map(|token| &token.secret[..]).collect()
}

fn reloaded(before: &str, after: &str) -> Parsed {
    parse(after, Some(&parse(before, None).tokens))
}

#[test]
fn any_single_word_is_a_token_with_all_rights() {
    for word in ["a", "#", "#abc", "name=x", "token=abc", "\"a,b\"", "write=*"] {
        let text = format!("\u{feff}\n {word}\r\n\r\n");
        for parsed in [parse(&text, None), reloaded(word, &text)] {
            assert_eq!(secrets(&parsed), [word]);
            assert!(parsed.problems.is_empty() && parsed.tokens[0].rights == Rights::all());
        }
    }
}

#[test]
fn a_named_token_has_only_its_grants() {
    let text = format!(
        "# all rights\r\n{OLD} # admin\r\n\r\n\u{feff}\twrite=mails token={NEW}  name=ci read=co*,a # write=*\r\n\
         name=ci token=#{NEW}"
    );
    let parsed = parse(&text, None);
    assert_eq!(parsed.problems, []);
    let labels = Vec::from_iter(parsed.tokens.iter().map(|token| token.label()));
    assert_eq!(labels, ["line-2", "ci", "ci"]);
    let granted = Rights::new("co*,a".parse().unwrap(), "mails".parse().unwrap());
    let rights = Vec::from_iter(parsed.tokens.iter().map(|token| token.rights.clone()));
    assert_eq!(rights, [Rights::all(), granted, Rights::default()]);
}

#[test]
fn no_typo_gives_more_rights_or_makes_a_token_of_other_text() {
    let line = format!("name=a-service-with-a-long-name token={OLD} read=a-map-with-a-long-name");
    let inserted = ["", " ", "\n", "\n\n", "#", "=", ",", "\"", "\u{a0}", "\u{fffd}"];
    for at in 0..line.len() {
        let (head, tail) = line.split_at(at);
        let typos = inserted.iter().flat_map(|it| [tail, &tail[1..]].map(|tail| [head, it, tail]));
        for text in typos.map(|parts| parts.concat()).chain([format!("# cut\n{head}")]) {
            for token in reloaded(&line, &text).tokens {
                assert!(!token.rights.may_use("other", Verb::Get), "{text}");
                assert!(token.secret.contains(&OLD[..8]) || token.secret.contains(&OLD[12..]));
            }
        }
    }
}

#[test]
fn a_broken_line_is_reported_and_has_no_token() {
    for line in [
        format!("ci {NEW}"),
        format!("{NEW} read=a"),
        format!("token={NEW} read=a"),
        format!("name={NEW} token=ci read=a"),
        format!("name={NEW} token={NEW}"),
        format!("name=ci token= {NEW}"),
        format!("name=ci token=\"{NEW}\""),
        format!("name=ci token={NEW} read="),
        format!("name=ci token={NEW} read=a, b"),
        format!("name=ci token={NEW} read=a read=b"),
        format!("name=ci token={NEW} wirte=a"),
        "wirte=a-map-with-a-long-name".into(),
        "short".into(),
        "-".repeat(40),
        "/".repeat(40),
    ] {
        let parsed = parse(&format!("{OLD}\n{line}\n"), None);
        assert_eq!(secrets(&parsed), [OLD], "{line}");
        assert!(matches!(parsed.problems[..], [(2, _)]), "{line}");
    }
}

#[test]
fn a_token_on_two_lines_has_the_rights_of_neither() {
    let parsed = reloaded(OLD, &format!("{OLD}\nname=ci token={OLD} read=a"));
    assert!(parsed.tokens.is_empty() && parsed.problems.len() == 2);
}

#[test]
fn a_reload_makes_no_token_of_what_remains_of_a_line() {
    for text in [format!("#{OLD}"), format!("token={OLD}"), format!("{NEW}\nname=ci read=a")] {
        assert!(reloaded(OLD, &text).tokens.is_empty(), "{text}");
    }
}

#[test]
fn a_reload_makes_no_token_of_one_that_was_commented_out_in_another_syntax() {
    for mark in ["//", "--", ";", "!"] {
        assert!(reloaded(OLD, &format!("{mark}{OLD}")).tokens.is_empty(), "{mark}");
        let parsed = reloaded(&format!("{OLD}\n{NEW}"), &format!("{mark}{OLD}\n{NEW}"));
        assert_eq!(secrets(&parsed), [NEW], "{mark}");
    }
}

#[test]
fn a_heading_is_told_from_a_random_token() {
    let words = ["production-tokens", "Tokens_Of_The_Shop", OLD, "kXbQzrTwaLmnPsdf"];
    assert_eq!(
        words.map(|it| Token::unnamed(it, 1).is_like_a_heading()),
        [true, true, false, false]
    );
}

#[test]
fn the_token_in_use_outlasts_the_addition_of_a_second() {
    for appended in [NEW.into(), format!("name=ci token={NEW}"), "# the old one".into()] {
        let parsed = reloaded(OLD, &format!("{OLD}{appended}\n"));
        assert_eq!(secrets(&parsed), [OLD]);
        assert_eq!(parsed.problems, [(1, JOINED)]);
    }
    for old in ["short", "#abc", "pass!word=0123456789"] {
        let parsed = reloaded(old, &format!("{old}\n{NEW}\n"));
        assert_eq!(secrets(&parsed), [old, NEW]);
        assert!(matches!(parsed.problems[..], [(1, _)]));
    }
}

#[test]
fn the_number_of_tokens_is_limited() {
    let text = |count| String::from_iter((0..count).map(|at| format!("{at:032}\n")));
    assert_eq!(parse(&text(MAX_TOKENS), None).problems, []);
    let parsed = parse(&text(MAX_TOKENS + 2), None);
    assert_eq!((parsed.tokens.len(), parsed.problems.len()), (MAX_TOKENS, 1));
}
