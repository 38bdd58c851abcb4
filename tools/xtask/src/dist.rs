//! `cargo xtask dist`: the release archive for this host's platform.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
};

use sha2::{Digest as _, Sha256};

use crate::{command, finding::Finding};

/// The files and folders of the repository that the archive contains.
const SOURCES: [&str; 5] = ["CHANGELOG.md", "LICENSE", "README.md", "deploy", "docs"];

/// The files that the CLI generates, each with the arguments that print it.
const GENERATED: [(&str, &[&str]); 6] = [
    ("man/mosaik.1", &["man"]),
    ("completions/mosaik.bash", &["completions", "bash"]),
    ("completions/mosaik.elv", &["completions", "elvish"]),
    ("completions/mosaik.fish", &["completions", "fish"]),
    ("completions/mosaik.ps1", &["completions", "powershell"]),
    ("completions/_mosaik", &["completions", "zsh"]),
];

/// Writes the archive and its checksum to `target/dist`.
pub(crate) fn dist(root: &Path) -> Vec<Finding> {
    archive(root, &command::target(root).join("dist")).err().into_iter().collect()
}

/// Replaces the content of `folder` with the archive and its checksum. Returns the archive's path.
pub(crate) fn archive(root: &Path, folder: &Path) -> Result<PathBuf, Finding> {
    let binary = binary(root)?;
    let host = command::capture(root, "rustc", &["--print", "host-tuple"])?;
    let name = format!("mosaik-{}-{}", env!("CARGO_PKG_VERSION"), host.trim());
    let content = folder.join(&name);
    // `MOSAIK_BIN` may be in `folder`, so it is used before that is emptied.
    let files = files(root, &binary)?;
    if folder.exists() {
        fs::remove_dir_all(folder).map_err(failed_at(folder))?;
    }
    for (path, bytes) in &files {
        write(&content.join(path), bytes)?;
    }
    let checksums: String = files.iter().map(|(path, bytes)| checksum_line(path, bytes)).collect();
    write(&content.join("SHA256SUMS"), checksums.as_bytes())?;
    #[cfg(unix)]
    set_modes(&content)?;

    let file = format!("{name}.tar.gz");
    // The variable keeps macOS from adding its metadata as files.
    command::capture_with(folder, "tar", &["-czf", &file, &name], &[("COPYFILE_DISABLE", "1")])?;
    fs::remove_dir_all(&content).map_err(failed_at(&content))?;
    let archive = folder.join(&file);
    let checksum = checksum_line(&file, &read(&archive)?);
    write(&folder.join(format!("{file}.sha256")), checksum.as_bytes())?;
    println!("Wrote {}", archive.display());
    Ok(archive)
}

/// Returns the CLI that `MOSAIK_BIN` names, or else builds it with full optimization.
fn binary(root: &Path) -> Result<PathBuf, Finding> {
    if let Some(path) = env::var_os("MOSAIK_BIN").filter(|path| !path.is_empty()) {
        return std::path::absolute(&path).map_err(failed_at(Path::new(&path)));
    }
    let build = "build --locked --profile production -p mosaik-cli --no-default-features";
    match command::cargo(root, build).pop() {
        Some(finding) => Err(finding),
        None => Ok(command::target(root).join("production").join(binary_name())),
    }
}

fn binary_name() -> String {
    format!("mosaik{}", env::consts::EXE_SUFFIX)
}

/// Returns the path in the archive and the content of each file.
fn files(root: &Path, binary: &Path) -> Result<Vec<(String, Vec<u8>)>, Finding> {
    let mut files = vec![(binary_name(), read(binary)?)];
    for (path, args) in GENERATED {
        let text = command::capture(root, &binary.to_string_lossy(), args)?;
        files.push((path.to_owned(), text.into_bytes()));
    }
    // Only tracked files: a secret that was generated beside a manifest must not be published.
    let tracked = command::capture(root, "git", &[&["ls-files", "-z"], &SOURCES[..]].concat())?;
    for path in tracked.split_terminator('\0') {
        files.push((path.to_owned(), read(&root.join(path))?));
    }
    Ok(files)
}

/// Makes the binary executable, and everything readable by all users whatever the umask is.
#[cfg(unix)]
fn set_modes(content: &Path) -> Result<(), Finding> {
    command::capture(content, "chmod", &["+x", &binary_name()])?;
    command::capture(content, "chmod", &["-R", "u=rwX,go=rX", "."]).map(drop)
}

/// Returns a line that `sha256sum --check` accepts.
fn checksum_line(path: &str, bytes: &[u8]) -> String {
    format!("{}  {path}\n", const_hex::encode(Sha256::digest(bytes)))
}

fn read(path: &Path) -> Result<Vec<u8>, Finding> {
    fs::read(path).map_err(failed_at(path))
}

fn write(path: &Path, bytes: &[u8]) -> Result<(), Finding> {
    let created = path.parent().map_or(Ok(()), fs::create_dir_all);
    created.and_then(|()| fs::write(path, bytes)).map_err(failed_at(path))
}

fn failed_at(path: &Path) -> impl FnOnce(io::Error) -> Finding {
    move |error| Finding::new(path.display().to_string(), error.to_string())
}

#[cfg(test)]
mod tests {
    #[test]
    fn checksums_have_the_format_of_sha256sum() {
        assert_eq!(
            super::checksum_line("man/a", b"abc"),
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad  man/a\n"
        );
    }
}
