//! The methods of a remote [`Log`].

use futures::{Stream, StreamExt};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Log, Object, Valued};
use crate::{
    client::parse,
    error::{Error, ErrorKind, Result},
    operations::Verb,
};

/// A line of a `read`, without its value.
#[derive(Deserialize)]
struct Position {
    offset: Option<u64>,
    trimmed: Option<u64>,
}

impl<T: Serialize + DeserializeOwned + 'static> Log<T> {
    /// Returns the name, for [`Transaction::append`](super::Transaction::append).
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Appends an entry, and returns its offset.
    pub async fn append(&self, value: &T) -> Result<u64> {
        #[derive(Deserialize)]
        struct Appended {
            offset: u64,
        }
        Ok(self.0.send::<Appended>(Verb::Append, Object::of("value", value)).await?.offset)
    }

    /// Streams the entries after an offset with their offsets, or all for `None`, and then follows the
    /// new ones. It continues on another node if its node is lost.
    ///
    /// # Errors
    /// The stream goes on after three kinds of errors, and ends with any other:
    ///
    /// - [`NotFound`](ErrorKind::NotFound) with a [key](Error::key): the entries through that offset
    ///   were removed unread.
    /// - [`Conflict`](ErrorKind::Conflict): the log was restored or replaced, and entries can repeat.
    /// - [`Unconvertible`](ErrorKind::Unconvertible): the entry whose offset is the key is no `T`.
    pub async fn read_after(
        &self,
        offset: Option<u64>,
    ) -> Result<impl Stream<Item = Result<(u64, T)>> + Send + Unpin + use<T>> {
        let arguments = Object::of("follow", &true).with_some("after", offset);
        let lines = self.0.open(Verb::Read, arguments).await?;
        Ok(lines.map(|line| entry(&line?)))
    }
}

fn entry<T: DeserializeOwned>(line: &str) -> Result<(u64, T)> {
    let continues = "reading continues at the oldest entry";
    match parse(line)? {
        Position { offset: Some(offset), .. } => match parse(line) {
            Ok(Valued { value }) => Ok((offset, value)),
            Err(error) => Err(error.with_key(Some(offset.to_string()))),
        },
        Position { trimmed: Some(through), .. } => {
            let why =
                format!("the entries through offset {through} were removed unread; {continues}");
            Err(Error::not_found(why).with_key(Some(through.to_string())))
        }
        Position { .. } => {
            let why = format_args!("the log was restored or replaced; {continues}");
            Err(Error::new(ErrorKind::Conflict, why))
        }
    }
}
