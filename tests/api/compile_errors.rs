//! Tests that the compiler's messages for common mistakes lead to the fix.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use mosaik_testkit::{CommandOutput, TempDir, profile_dir};

/// Lists the entries of a directory, and nothing for a file.
fn entries(dir: PathBuf) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(dir).into_iter().flatten().map(|entry| entry.expect("an entry").path())
}

/// True if a build is of this checkout's `mosaik`. The checks of released programs build older
/// versions into the same directory, but cargo gives only workspace members relative paths.
fn is_of_this_checkout(rlib: &Path) -> bool {
    let stem = rlib.file_stem().and_then(|it| it.to_str()?.strip_prefix("lib")).expect("a library");
    let root = format!(" {}", Path::new("src").join("lib.rs").display());
    fs::read_to_string(rlib.with_file_name(format!("{stem}.d"))).is_ok_and(|it| it.contains(&root))
}

/// Returns the latest build of a library. Lints build no `rlib`, and may have used other features.
fn library(name: &str) -> PathBuf {
    let builds = entries(profile_dir().join("build").join(name));
    let files = builds.flat_map(|build| entries(build.join("out")));
    let rlibs = files.filter(|file| file.extension().is_some_and(|it| it == "rlib"));
    let rlibs = rlibs.filter(|file| name != "mosaik" || is_of_this_checkout(file));
    let latest = rlibs.max_by_key(|file| file.metadata().and_then(|it| it.modified()).ok());
    latest.expect(name).with_extension("rmeta")
}

/// Type-checks a library against the latest build of `mosaik`, and returns the errors.
fn errors(source: &str) -> String {
    let out = TempDir::new();
    let builds = entries(profile_dir().join("build")).flat_map(entries);
    let paths = builds.map(|build| format!("-Ldependency={}\n", build.join("out").display()));
    // They may be too many for a command line.
    let arguments = out.path().join("arguments");
    fs::write(&arguments, String::from_iter(paths)).expect("a temporary file");
    let mut rustc = Command::new(env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    rustc.args(["-", "--edition=2024", "--crate-type=lib", "--emit=metadata", "-Awarnings"]);
    rustc.arg("--out-dir").arg(out.path()).arg(format!("@{}", arguments.display()));
    for name in ["mosaik", "anyhow"] {
        rustc.arg(format!("--extern={name}={}", library(name).display()));
    }
    CommandOutput::with_input(&mut rustc, format!("use mosaik::prelude::*;\n{source}")).err
}

#[test]
fn a_write_on_a_reader_asks_for_a_writer() {
    let errors = errors(
        r#"fn write(network: &Network) {
            Map::<u8, u8>::reader(network, "a").insert(1, 1);
            <Counter>::reader(network, "b").add(1);
            Queue::<u8>::reader(network, "c").push(1);
            mosaik::collections::eventual::Set::<u8>::reader(network, "d").insert(1);
        }"#,
    );
    assert_eq!(errors.matches("this handle is a reader").count(), 4, "{errors}");
    assert!(errors.contains("`new` instead of `reader`"), "{errors}");
}

#[test]
fn the_hints_for_readers_hide_no_method_of_a_program() {
    let source = r#"
        trait Forward { fn insert(&self, _: u8) {} }
        impl Forward for Map<u8, u8, false> {}
        fn write(reader: &Map<u8, u8, false>, writer: &Map<u8, u8>) {
            reader.insert(1);
            Map::insert(writer, 1, 1);
        }"#;
    assert_eq!(errors(source), "");
}

#[test]
fn an_error_type_that_cannot_be_sent_asks_for_a_string() {
    for returned in [
        "anyhow::Result<u8>",
        "std::io::Result<u8>",
        "Result<u8, anyhow::Error>",
        "Result<u8, Box<dyn std::error::Error + Send + Sync>>",
    ] {
        let errors = errors(&format!(
            r#"function!(Half = u8 -> {returned}, "half");
            fn serve(network: &Network) {{
                let _handler = Half::handler(network, |n, _| async move {{ Ok(n / 2) }});
            }}"#
        ));
        assert!(errors.contains("Result<T, String>"), "{errors}");
        assert!(errors.contains("aborting due to 1 previous error"), "{errors}");
    }
    let errors = errors("struct Own; function!(Half = u8 -> Result<u8, Own>);");
    assert!(errors.contains("`Own` cannot be sent") && errors.contains("`String`"), "{errors}");
}

/// TKT-25
#[test]
fn a_declaration_for_one_side_refuses_a_requirement_that_it_cannot_check() {
    for (side, key, declaration) in [
        ("producer", "require", "stream!(producer A = u8, producer require: x);"),
        ("consumer", "require_ticket", "stream!(consumer A = u8, consumer require_ticket: x);"),
        (
            "handler",
            "require_ticket",
            "function!(handler A = u8 -> u8, handler require_ticket: x);",
        ),
        ("caller", "require", "function!(caller A = u8 -> u8, caller require: x);"),
    ] {
        let errors = errors(declaration);
        assert!(errors.contains(&format!("`{side} {key}` has no effect in `A`")), "{errors}");
        assert!(errors.contains("aborting due to 1 previous error"), "{errors}");
    }
    let checked = "stream!(producer A = u8, consumer require: |_| true, require: |_| true);
        function!(handler B = u8 -> u8, caller require: |_| true, require: |_| true);";
    assert_eq!(errors(checked), "");
}
