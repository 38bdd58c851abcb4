//! `mosaik secret` and `mosaik key`: generate network secrets and node keys, and print a node's id.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::Subcommand;
use mosaik::{Digest, PeerId, SecretKey};
use mosaik_tickets::{EdDsa, VerifyingKey};

use crate::{
    input,
    process::{Fallible, Outcome},
};

/// Stands for output that cannot be read, after which a secret needs a new line.
const UNFINISHED: &str = "?";

#[derive(Subcommand)]
pub(crate) enum SecretCommand {
    /// Generates a random 256-bit network secret
    Generate {
        /// The file to create, readable only by its owner [default: standard output]
        file: Option<PathBuf>,
    },
}

#[derive(Subcommand)]
pub(crate) enum KeyCommand {
    /// Generates the private key of a node, and prints the node's id
    Generate {
        /// The file to create, readable only by its owner; DIR/key prepares a data directory
        #[arg(value_parser = input::path())]
        file: PathBuf,
    },
    /// Prints the id of a node
    Id {
        /// The node's private key file or data directory
        #[arg(value_parser = input::path())]
        path: PathBuf,
    },
}

pub(crate) fn secret(command: &SecretCommand) -> Outcome {
    let SecretCommand::Generate { file } = command;
    let secret = const_hex::encode(Digest::random().as_bytes());
    match file.as_deref().filter(|file| *file != Path::new("-")) {
        Some(file) => create_private(file, &format!("{secret}\n"))?,
        None => {
            io::stdout().write_all(&appended(&secret, &previous_output().unwrap_or_default()))?
        }
    }
    io::stdout().flush()?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the content of standard output, if that is a file as after `>>`. A file that cannot be
/// read counts as one unfinished line.
#[cfg(unix)]
fn previous_output() -> Option<Vec<u8>> {
    use std::os::fd::AsFd as _;
    let file = fs::File::from(io::stdout().as_fd().try_clone_to_owned().ok()?);
    file.metadata().ok().filter(|it| it.is_file() && it.len() > 0)?;
    // The shell has opened the file for writing only.
    Some(input::read(Path::new("/dev/stdout")).unwrap_or_else(|_| UNFINISHED.into()))
}

#[cfg(not(unix))]
const fn previous_output() -> Option<Vec<u8>> {
    None
}

/// Returns the bytes that add `secret` to `previous` as a line of its own, in the same encoding.
fn appended(secret: &str, previous: &[u8]) -> Vec<u8> {
    let wide: Option<fn(u16) -> [u8; 2]> = match previous {
        [0xff, 0xfe, ..] => Some(u16::to_le_bytes),
        [0xfe, 0xff, ..] => Some(u16::to_be_bytes),
        _ => None,
    };
    let text = input::text::decode(previous).unwrap_or_else(|_| UNFINISHED.into());
    let last = text.rsplit(['\n', '\r']).next().unwrap_or_default();
    // A script may have written `NAME=` or `name: ` for the secret to follow. Base64 ends with `=`
    // too, but has digits or letters of both cases.
    let label = last.trim_end_matches([' ', '"', '\'']).strip_suffix(['=', ':']);
    let name = label.and_then(|it| it.rsplit([' ', '=']).next());
    let name = name.filter(|it| !it.is_empty() && !it.contains(char::is_numeric));
    let is_label = name.is_some_and(|it| it == it.to_uppercase() || it == it.to_lowercase());
    let continues = last.is_empty() || is_label && !last.trim_start().starts_with('#');
    let line = format!("{}{secret}\n", if continues { "" } else { "\n" });
    match wide {
        Some(bytes) => line.encode_utf16().flat_map(bytes).collect(),
        None => line.into_bytes(),
    }
}

pub(crate) fn key(command: &KeyCommand) -> Outcome {
    let id = match command {
        KeyCommand::Generate { file } if is_public(file) => {
            let name = file.display();
            return Err(format!("{name}: expected a file name that does not end in .pub").into());
        }
        KeyCommand::Generate { file } => {
            let mut key = SecretKey::generate();
            while is_like_an_id(&key.to_string()) {
                key = SecretKey::generate();
            }
            create_private(file, &format!("{key}\n"))?;
            key.public()
        }
        KeyCommand::Id { path } => id(path)?,
    };
    outln!("{id}");
    Ok(ExitCode::SUCCESS)
}

/// Reads a node's id from its data directory, its private key or its `key.pub`.
fn id(path: &Path) -> Fallible<PeerId> {
    let file = if path.is_dir() {
        let found =
            ["key.pub", "key"].map(|name| path.join(name)).into_iter().find(|it| it.exists());
        found.ok_or_else(|| format!("{}: the directory has no node key", path.display()))?
    } else {
        path.to_owned()
    };
    let failed = |error: &dyn std::error::Error| format!("{}: {error}", file.display());
    // `node_key` would create a missing file.
    fs::metadata(&file).map_err(|error| failed(&error))?;
    if !is_public(&file) {
        reject_saved_id(&file)?;
        return Ok(input::node_key(&file)?.public());
    }
    let bytes = input::read(&file)?;
    let id = input::text::decode(&bytes).unwrap_or_default().parse::<PeerId>().or_else(|error| {
        // Only PEM, DER and OpenSSH name their algorithm. Base64 alone could be anything.
        let key = VerifyingKey::read(&bytes, None).and_then(|_| EdDsa::read(&bytes));
        key.ok().and_then(|key| key.to_string().parse().ok()).ok_or_else(|| failed(&error))
    });
    Ok(id?)
}

/// Fails if `file` probably holds an id, which has the same format as a private key.
fn reject_saved_id(file: &Path) -> Result<(), String> {
    let is_named_key = file.extension().or_else(|| file.file_name()).is_some_and(|it| it == "key");
    // A pipe can be read only once.
    if is_named_key
        || !file.is_file()
        || !input::read_text(file).is_ok_and(|text| is_like_an_id(&text))
    {
        return Ok(());
    }
    let doubt = format!("{} may hold a node's id instead of its private key", file.display());
    #[cfg(unix)]
    if fs::metadata(file)
        .is_ok_and(|it| std::os::unix::fs::PermissionsExt::mode(&it.permissions()) & 0o077 == 0)
    {
        errln!("note: {doubt}; if so, give it a name that ends in .pub");
        return Ok(());
    }
    Err(format!("{doubt}; end its name in .pub if it is an id, or in .key if it is a private key"))
}

/// Returns true for every id, and for one random private key in 16.
fn is_like_an_id(text: &str) -> bool {
    let id = input::name(text).ok().and_then(|text| text.parse::<PeerId>().ok());
    let point = id.and_then(|id| ed25519_dalek::VerifyingKey::from_bytes(id.as_bytes()).ok());
    point.is_some_and(|point| point.to_edwards().is_torsion_free())
}

fn is_public(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "pub")
}

/// Creates a file that only its owner can read, and any missing directories. Fails if it exists.
pub(crate) fn create_private(file: &Path, text: &str) -> Result<(), String> {
    let (mut options, mut directories) = (OpenOptions::new(), fs::DirBuilder::new());
    options.write(true).create_new(true);
    directories.recursive(true);
    #[cfg(unix)]
    {
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        std::os::unix::fs::DirBuilderExt::mode(&mut directories, 0o700);
    }
    let failed = |error: io::Error| format!("{}: {error}", file.display());
    file.parent().map_or(Ok(()), |parent| directories.create(parent)).map_err(failed)?;
    let mut created = options.open(file).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => {
            format!("{} already exists and was not changed; choose another name", file.display())
        }
        _ => failed(error),
    })?;
    let written = created
        .write_all(text.as_bytes())
        .and_then(|()| mosaik_os::internal::Fsync::file(&created));
    written.inspect_err(|_| _ = fs::remove_file(file)).map_err(failed)
}
