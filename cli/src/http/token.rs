//! The bearer token and its file.

use std::{
    env,
    path::{Path, PathBuf},
};

use hyper::header::HeaderValue;
use mosaik::Digest;
use subtle::ConstantTimeEq as _;

use crate::{input, keys, process::Fallible};

/// The length below which a token causes a warning.
const SHORT_TOKEN_BYTES: usize = 16;

/// The secret that a request needs in its `Authorization` header.
pub(super) struct Token(String);

impl Token {
    /// Reads the token, after writing a random one if the file is missing.
    pub(super) fn read_or_create(file: &Path) -> Fallible<Self> {
        if !file.exists() && file != Path::new("-") {
            // No newline, because many clients put the file's content into a header as it is.
            let created = keys::create_private(file, &hex::encode(Digest::random().as_bytes()));
            // Another server may have been faster.
            created.or_else(|error| if file.exists() { Ok(()) } else { Err(error) })?;
        }
        let name = file.display();
        let text = input::text(input::read(file)?).ok_or_else(|| format!("{name}: not text"))?;
        let token = text.trim_start_matches('\u{feff}').trim();
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            let problem = if token.is_empty() { "is empty" } else { "is not one word of ASCII" };
            let advice = "write a token into it, or delete it to get a random one";
            return Err(format!("{name}: the token file {problem}; {advice}").into());
        }
        if token.len() < SHORT_TOKEN_BYTES {
            errln!("warning: the token in {name} is short; delete the file to get a random one");
        }
        Ok(Self(token.to_owned()))
    }

    /// Returns true if `authorization` has this token. The time depends only on the lengths.
    pub(super) fn accepts(&self, authorization: &HeaderValue) -> bool {
        let Some((scheme, token)) = authorization.as_bytes().split_at_checked("Bearer ".len())
        else {
            return false;
        };
        let token = token.trim_ascii();
        // `$(cat FILE)` keeps the file's byte-order mark.
        let token = token.strip_prefix("\u{feff}".as_bytes()).unwrap_or(token);
        scheme.eq_ignore_ascii_case(b"Bearer ") && token.ct_eq(self.0.as_bytes()).into()
    }
}

/// Returns a path in the user's own directory. The working directory may be shared or published.
pub(super) fn default_file() -> Result<PathBuf, &'static str> {
    let state = env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|dir| dir.is_absolute());
    let state = state.or_else(|| Some(env::home_dir()?.join(".local/state")));
    Ok(state.ok_or("there is no home directory; pass --token-file")?.join("mosaik/http.token"))
}
