//! The bearer tokens, and their file.

mod format;

use std::{
    env,
    io::ErrorKind::{InvalidData, PermissionDenied},
    path::{Path, PathBuf},
    sync::Arc,
};

use hyper::header::HeaderValue;
use mosaik::Digest;
use subtle::ConstantTimeEq as _;
use tokio::sync::watch;

pub(super) use self::format::Token;
use self::format::{Parsed, parse};
use super::reload::{Contents, Reloaded, Source};
use crate::{
    input::{is_blank, text},
    keys,
    process::Fallible,
};

/// The reads that must find a file empty or missing, as it is for a moment while it is replaced.
const EMPTY_CONFIRMATIONS: u32 = 4;
/// The number of broken lines that a reload reports.
const REPORTED_LINES: usize = 10;

/// The tokens that are valid at one time.
#[derive(Clone, Default)]
pub(super) struct Tokens(Arc<[Arc<Token>]>);

/// The token file, which publishes its latest tokens.
pub(super) struct TokenFile {
    source: Source,
    tokens: watch::Sender<Tokens>,
    /// True if the server has started with a short token.
    allows_short: bool,
}

impl Tokens {
    /// Returns the token in `authorization`. The time depends only on the lengths.
    pub(super) fn find(&self, authorization: &HeaderValue) -> Option<Arc<Token>> {
        let (scheme, given) = authorization.as_bytes().split_at_checked("Bearer ".len())?;
        let given = given.trim_ascii();
        // `$(cat FILE)` keeps the file's byte-order mark.
        let given = given.strip_prefix("\u{feff}".as_bytes()).unwrap_or(given);
        let mut found = None;
        for token in &*self.0 {
            if given.ct_eq(token.secret.as_bytes()).into() {
                found = Some(token);
            }
        }
        found.filter(|_| scheme.eq_ignore_ascii_case(b"Bearer ")).cloned()
    }

    /// Returns what has become of a token that was valid earlier.
    pub(super) fn successor(&self, earlier: &Token) -> Option<Arc<Token>> {
        // No client chooses what is compared here.
        self.0.iter().find(|token| token.secret == earlier.secret).cloned()
    }
}

impl TokenFile {
    /// Reads the tokens, after writing a random one if the file is missing.
    pub(super) fn read_or_create(file: &Path) -> Fallible<Self> {
        if !file.exists() && file != Path::new("-") {
            // No newline, because many clients put the file's content into a header as it is.
            let created =
                keys::create_private(file, &const_hex::encode(Digest::random().as_bytes()));
            // Another server may have been faster.
            created.or_else(|error| if file.exists() { Ok(()) } else { Err(error) })?;
        }
        let source = Source::open(file)?;
        let text = text::decode(source.first())
            .map_err(|error| format!("{source}: the file is {error}"))?;
        let advice = "or delete it to get a random one";
        if text.chars().all(is_blank) {
            let problem = format!("the token file is empty; write a token into it, {advice}");
            return Err(format!("{source}: {problem}").into());
        }
        let mut parsed = parse(&text, None);
        parsed.refuse_placeholders();
        let Parsed { tokens, problems } = parsed;
        if let Some((line, problem)) = problems.first() {
            return Err(format!("{source}, line {line}: {problem}").into());
        }
        let allows_short = tokens.iter().any(|token| token.is_short());
        let file = Self { source, tokens: watch::Sender::new(Tokens(tokens.into())), allows_short };
        file.warn_of_weak_tokens();
        Ok(file)
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Tokens> {
        self.tokens.subscribe()
    }

    fn warn_of_weak_tokens(&self) {
        let file = &self.source;
        let Tokens(tokens) = self.tokens.borrow().clone();
        if tokens.is_empty() {
            errln!("warning: {file} has no token, so every request is refused");
        }
        if tokens.iter().any(|token| token.is_short()) {
            errln!(
                "warning: the token in {file} is short; `openssl rand -hex 32` makes a good one"
            );
        }
        if let Some(token) = tokens.iter().find(|token| token.is_like_a_heading()) {
            let line = token.line;
            errln!(
                "warning: {file}, line {line}: the word looks like a heading, but is a token with \
                 all rights; a comment begins with #"
            );
        }
        if tokens.iter().any(|token| token.is_ambiguous()) {
            errln!(
                "warning: the word in {file} looks like a comment or a field, but is a token with \
                 all rights"
            );
        }
    }
}

impl Reloaded<1> for TokenFile {
    fn sources(&self) -> [Source; 1] {
        [self.source.clone()]
    }

    fn confirmations([contents]: &[Contents; 1]) -> u32 {
        let has_text =
            |bytes: &Vec<u8>| text::decode(bytes).is_ok_and(|text| !text.chars().all(is_blank));
        if contents.as_ref().is_ok_and(has_text) { 1 } else { EMPTY_CONFIRMATIONS }
    }

    /// JSON-61: the lines that are usable replace all tokens, so that no mistake undoes a removal.
    fn reload(&self, [contents]: &[Contents; 1]) {
        let file = &self.source;
        let text = match contents {
            Ok(bytes) => text::decode(bytes).map_err(|error| format!("the file is {error}")),
            // Such a file is there, and may have changed.
            Err(error) if [InvalidData, PermissionDenied].contains(&error.kind) => {
                Err(error.to_string())
            }
            Err(error) => {
                return errln!("warning: the previous tokens stay in use: {file}: {error}");
            }
        };
        let text = match text {
            Ok(text) => text,
            Err(error) => {
                self.tokens.send_replace(Tokens::default());
                return errln!(
                    "warning: every request is refused until there are tokens: {file}: {error}"
                );
            }
        };
        let Tokens(in_use) = self.tokens.borrow().clone();
        let mut parsed = parse(&text, Some(&in_use));
        parsed.refuse_placeholders();
        if !self.allows_short {
            parsed.refuse_short();
        }
        let Parsed { tokens, problems } = parsed;
        let count = tokens.len();
        self.tokens.send_replace(Tokens(tokens.into()));
        for (line, problem) in problems.iter().take(REPORTED_LINES) {
            errln!("warning: {file}, line {line}: {problem}. Correct it before the next restart");
        }
        self.warn_of_weak_tokens();
        errln!("Reloaded the tokens in {file}; valid now: {count}");
    }
}

/// Returns a path in the user's own directory. The working directory may be shared or published.
pub(super) fn default_file() -> Result<PathBuf, &'static str> {
    let state = env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|dir| dir.is_absolute());
    let state = state.or_else(|| Some(env::home_dir()?.join(".local/state")));
    Ok(state.ok_or("there is no home directory; pass --token-file")?.join("mosaik/http.token"))
}
