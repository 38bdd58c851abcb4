//! What the path of a request asks for.

use hyper::Uri;
use mosaik::json::{Error, internal::Verb};
use percent_encoding::percent_decode_str;

pub(super) enum Route {
    Names,
    Description,
    /// An unknown operation is reported only once the method and the body are checked.
    Operation {
        name: String,
        verb: Result<Verb, Error>,
    },
}

impl Route {
    pub(super) fn parse(uri: &Uri) -> Option<Self> {
        let decode = |segment| percent_decode_str(segment).decode_utf8_lossy().into_owned();
        let path = uri.path().strip_suffix('/').unwrap_or_else(|| uri.path());
        match path.split('/').collect::<Vec<_>>()[..] {
            ["", "v1"] => Some(Self::Names),
            ["", "openapi.json"] | ["", "v1", "openapi.json"] => Some(Self::Description),
            ["", "v1", name, op] => {
                Some(Self::Operation { name: decode(name), verb: decode(op).parse() })
            }
            _ => None,
        }
    }

    /// Returns the name and the verb, if the path has a known one.
    pub(super) fn operation(&self) -> Option<(&str, Verb)> {
        match self {
            Self::Operation { name, verb: Ok(verb) } => Some((name, *verb)),
            _ => None,
        }
    }

    pub(super) fn writes(&self) -> bool {
        self.operation().is_some_and(|(_, verb)| verb.writes())
    }
}
