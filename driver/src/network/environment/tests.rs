use std::{collections::BTreeSet, net::SocketAddr};

use mosaik_proto::ids::Tag;

use super::*;

const SECRET: &str = "8d1f0c6b7a52e94311fe02cd59b7a6e3";

fn config() -> Config {
    let mut config = Config::new("app".into());
    config.secrets.ignore_env = true;
    config
}

/// Applies the variables between two parts of a program's configuration.
fn between(
    before: impl FnOnce(&mut Config),
    variables: &[(&str, &str)],
    after: impl FnOnce(&mut Config),
) -> Result<Config, String> {
    let mut config = config();
    before(&mut config);
    let mut environment = environment(variables);
    environment.apply(&mut config, true);
    after(&mut config);
    environment.finish(&mut config).map_err(|error| error.to_string())?;
    Ok(config)
}

fn environment(variables: &[(&str, &str)]) -> Environment {
    Environment::new(variables.iter().map(|(name, value)| (name.into(), value.into())))
}

fn configured(variables: &[(&str, &str)]) -> Result<Config, String> {
    between(|_| (), variables, |_| ())
}

fn addrs(texts: &[&str]) -> BTreeSet<SocketAddr> {
    texts.iter().map(|text| text.parse().unwrap()).collect()
}

#[test]
fn node_07_values_apply_however_an_editor_has_saved_them() {
    let variables = [
        ("MOSAIK_BOOTSTRAP", "a, b:1 ,c,d,"),
        ("MOSAIK_LISTEN", "127.0.0.1, 127.0.0.2:7"),
        ("MOSAIK_LISTEN_TCP", "127.0.0.1:8"),
        ("MOSAIK_DATA_DIR", "no such directory"),
        ("MOSAIK_TAG", "api, eu"),
        ("MOSAIK_FAILURE_DOMAIN", "Zone-A"),
        ("MOSAIK_AUTOPILOT", "ON"),
        ("MOSAIK_EXISTING", "true"),
        ("MOSAIK_SECRET_FILE", "no such file"),
    ];
    for (before, after) in [("", ""), ("\u{feff}", "\r"), (" ", " \r\n")] {
        let values = variables.map(|(name, value)| (name, format!("{before}{value}{after}")));
        let config = configured(&values.each_ref().map(|(name, value)| (*name, &**value))).unwrap();
        assert_eq!(config.extras.bootstrap, "a:4400,b:1,c:4400,d:4400".into_seeds());
        assert_eq!(config.addrs, addrs(&["127.0.0.1:4400", "127.0.0.2:7"]));
        assert_eq!(config.reach.tcp, addrs(&["127.0.0.1:8"]));
        assert_eq!(config.identity.data_dir, Some("no such directory".into()));
        assert_eq!(config.extras.tags, ["api", "eu"].map(Tag::from));
        assert_eq!(config.member_options.failure_domain, failure_domain::id("zone-a"));
        assert!(config.member_options.autopilot && config.member_options.existing_network);
        assert_eq!(config.secrets.file, Some("no such file".into()));
        assert_eq!(config.founders, Founders::Count(3));
    }
}

#[test]
fn unset_and_empty_variables_keep_the_settings_of_the_program() {
    let names = "BOOTSTRAP LISTEN LISTEN_TCP DATA_DIR TAG NAME AUTOPILOT METRICS SERVE_FOUNDERS";
    let names = Vec::from_iter(names.split(' ').map(|name| format!("{PREFIX}{name}")));
    let program = |config: &mut Config| {
        config.identity.data_dir = Some("data".into());
        config.member_options.autopilot = true;
    };
    for value in [None, Some(""), Some("\r")] {
        let variables = Vec::from_iter(names.iter().filter_map(|name| Some((&**name, value?))));
        let config = between(program, &variables, |_| ()).unwrap();
        assert_eq!(config.identity.data_dir, Some("data".into()));
        assert!(config.member_options.autopilot);
        assert!(config.addrs.is_empty() && config.extras.bootstrap.is_empty());
        assert_eq!(config.founders, Founders::Anybody);
    }
}

#[test]
fn node_07_an_empty_data_directory_makes_no_node_diskless() {
    for value in ["", " \r"] {
        let empty = [("MOSAIK_DATA_DIR", value)];
        let error = configured(&empty).unwrap_err();
        assert!(error.contains("MOSAIK_DATA_DIR") && error.contains("unset it"), "{error}");
        assert!(between(|_| (), &empty, |it| it.identity.data_dir = Some("data".into())).is_ok());
    }
}

#[test]
fn seeds_change_only_the_defaults_of_the_port_and_the_founders() {
    let seeds = ("MOSAIK_BOOTSTRAP", "all.example");
    let config = configured(&[seeds]).unwrap();
    assert!(config.addrs.is_superset(&addrs(&["0.0.0.0:4400"])));
    assert_eq!(config.founders, Founders::Count(2));

    let program = |config: &mut Config| {
        config.addrs = addrs(&["127.0.0.1:0"]);
        config.founders = Founders::Count(5);
    };
    let config = between(program, &[seeds], |_| ()).unwrap();
    assert_eq!((config.addrs, config.founders), (addrs(&["127.0.0.1:0"]), Founders::Count(5)));

    let explicit = [seeds, ("MOSAIK_LISTEN", "127.0.0.1:1"), ("MOSAIK_SERVE_FOUNDERS", "1")];
    let config = between(program, &explicit, |_| ()).unwrap();
    assert_eq!((config.addrs, config.founders), (addrs(&["127.0.0.1:1"]), Founders::Count(1)));

    let mut embedded = self::config();
    environment(&[seeds]).apply(&mut embedded, false);
    assert!(embedded.addrs.is_empty());
}

#[test]
fn node_07_credentials_and_a_fixed_port_add_a_tcp_listener() {
    let tcp = |variables: &[(&str, &str)], program: fn(&mut Config)| {
        let mut config = between(|_| (), variables, program).unwrap();
        config.apply_default_tcp();
        (config.is_tcp_optional(), config.reach.tcp)
    };
    let (seeds, secret) = (("MOSAIK_BOOTSTRAP", "a,b,c"), ("MOSAIK_SECRET_FILE", "file"));
    let udp = configured(&[seeds]).unwrap().addrs;
    assert_eq!(tcp(&[seeds, secret], |_| ()), (true, udp.clone()));
    assert_eq!(tcp(&[seeds, secret], |it| it.reach.tcp_only = true), (false, udp));
    let listen = ("MOSAIK_LISTEN", "127.0.0.1:7,127.0.0.2:0");
    assert_eq!(tcp(&[listen, secret], |_| ()), (true, addrs(&["127.0.0.1:7"])));
    let chosen = ("MOSAIK_LISTEN_TCP", "127.0.0.1:8");
    assert_eq!(tcp(&[seeds, secret, chosen], |_| ()), (false, addrs(&["127.0.0.1:8"])));

    for (_, none) in [
        tcp(&[seeds], |_| ()),
        tcp(&[seeds], |it| it.access.is_open = true),
        tcp(&[secret], |_| ()),
        tcp(&[seeds, secret, ("MOSAIK_LISTEN_TCP", "Off")], |_| ()),
        tcp(&[seeds, secret], |it| it.bulk_over_tcp = false),
        tcp(&[seeds, secret], |it| it.prometheus = "127.0.0.1:4400".parse().ok()),
    ] {
        assert_eq!(none, addrs(&[]));
    }
}

#[test]
fn each_invalid_value_is_named_with_its_variable() {
    let variables = [
        ("MOSAIK_LISTEN", "host"),
        ("MOSAIK_LISTEN_TCP", "70000"),
        ("MOSAIK_DATA_DIR", "-"),
        ("MOSAIK_AUTOPILOT", "enabled"),
        ("MOSAIK_EXISTING", "\"on\""),
        ("MOSAIK_METRICS", "0"),
        ("MOSAIK_SERVE_FOUNDERS", "0"),
    ];
    let error = configured(&variables).unwrap_err();
    for (name, value) in variables {
        assert!(error.contains(&format!("invalid value {value:?} for {name}: ")), "{error}");
    }
}

#[test]
fn node_07_a_restriction_that_is_not_applied_fails_the_start() {
    for name in ["MOSAIK_DENY", "\u{feff}MOSAIK_REQUIRE_TICKET", "mosaik_members"] {
        let error = configured(&[(name, "x")]).unwrap_err();
        assert!(error.contains(&format!("{} is set, but", values::canonical(name))), "{error}");
    }
    for name in ["\u{feff}MOSAIK_SECRET_FILE", "MOSAIK_SECRET ", "mosaik_strict"] {
        let error = configured(&[(name, "on")]).unwrap_err();
        assert!(error.contains("would be ignored, because its name"), "{error}");
    }
    assert!(configured(&[("MOSAIK_RIGHTS", "on")]).is_err());
    assert!(configured(&[("MOSAIK_ISSUER", "anybody")]).is_err());
    assert!(configured(&[("MOSAIK_RIGHTS", "off"), ("MOSAIK_SERVE_READERS", "anybody")]).is_ok());

    assert!(configured(&[("MOSAIK_MEMBERS", "")]).is_err());
    assert!(configured(&[("MOSAIK_REQUIRE_TICKET", "")]).is_err());
    assert!(configured(&[("MOSAIK_DENY", "")]).is_ok());
}

#[test]
fn a_secret_that_the_program_would_replace_fails_the_start() {
    let own = |config: &mut Config| config.secrets.given.push(SECRET.parse());
    let other = SECRET.replace('8', "9");
    for variable in [("MOSAIK_SECRET", &*other), ("MOSAIK_SECRET_FILE", "file")] {
        let error = between(|_| (), &[variable], own).unwrap_err();
        assert!(error.contains(variable.0) && !error.contains(&other), "{error}");
    }
    assert!(between(own, &[("MOSAIK_SECRET", SECRET)], |_| ()).is_ok());
    assert!(between(own, &[], |_| ()).is_ok());
}

#[test]
fn only_variables_without_an_effect_are_reported_as_ignored() {
    let ignored = |variables: &[(&str, &str)]| {
        let mut config = config();
        let mut environment = environment(variables);
        environment.apply(&mut config, true);
        environment.ignored(&config).collect::<Vec<_>>().join(" ")
    };
    let quiet = [("MOSAIK_NETWORK", "app"), ("MOSAIK_TAG", "a"), ("MOSAIK_KEY", ""), ("HOME", "/")];
    assert_eq!(ignored(&quiet), "");
    let slips = [("MOSAIK_NETWORK", "other"), ("MOSAIK_BOOTSTRP", "a"), ("MOSAIK_KEY", "key")];
    assert_eq!(ignored(&slips), "MOSAIK_BOOTSTRP MOSAIK_KEY MOSAIK_NETWORK");
}
