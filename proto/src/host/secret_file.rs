//! Loading network secrets from a file.

extern crate std;

use alloc::{format, string::String, vec::Vec};
use std::{
    io::{self, Read as _},
    path::Path,
};

use mosaik_os::internal::{
    fs::{self, File},
    text,
};

use crate::{
    limits,
    links::{SecretError, Secrets},
};

impl Secrets {
    /// Loads secrets from a file in UTF-8 or UTF-16.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or with [`io::ErrorKind::InvalidData`] if it does not hold
    /// valid secrets. The message names the file and contains none of its content.
    pub fn load(path: impl AsRef<Path>) -> io::Result<Self> {
        let path = path.as_ref();
        read(path).map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", name(path))))
    }
}

fn read(path: &Path) -> io::Result<Secrets> {
    let invalid = |what: String| io::Error::new(io::ErrorKind::InvalidData, what);
    let (mut content, limit) = (Vec::new(), limits::SECRET_FILE_BYTES);
    File::open(path)?.take(limit + 1).read_to_end(&mut content)?;
    if content.len() as u64 > limit {
        return Err(invalid(format!("the file is larger than the limit of {limit} bytes")));
    }
    // A peer id has the same form as a secret, so only the name tells `key.pub` from a secret file.
    if path.extension().is_some_and(|extension| extension == "pub") {
        let advice = "create a secret file with `mosaik secret generate`";
        return Err(invalid(format!("a `.pub` file holds a public key; {advice}")));
    }
    let text = text::decode(&content)
        .map_err(|error| invalid(format!("the network secret is not text: the file is {error}")))?;
    Secrets::parse(&text).map_err(|(error, line)| match line {
        Some(line) => invalid(format!("line {line}: {error}")),
        None => invalid(format!("{error}")),
    })
}

/// Returns the path for a message, unless it seems to be a secret that was passed by mistake.
fn name(path: &Path) -> String {
    let text = path.to_string_lossy();
    let in_directory =
        path.ancestors().skip(1).any(|dir| dir.file_name().is_some() && fs::is_present(dir));
    let is_secret = match text.parse::<Secrets>() {
        Err(SecretError::KeyFile(_) | SecretError::Document(_)) => true,
        parsed => parsed.is_ok() && !text.contains('.') && !in_directory || text.contains('\n'),
    };
    if is_secret && !fs::is_present(path) {
        return "(path hidden because it looks like a secret)".into();
    }
    text.into()
}
