//! `mosaik txn`.

use clap::Args;
use mosaik::json::internal::Verb;
use serde::Deserialize;

use super::{
    arguments::{self, STDIN},
    print,
    session::Writer,
};
use crate::{connect::Stay, process::Fallible};

const EXAMPLE: &str = r#"Example:
  mosaik txn '{"if":   [{"name":"stock", "key":"pears", "value":5}],
               "then": [{"name":"stock", "op":"put", "key":"pears", "value":4},
                        {"name":"orders", "op":"push", "value":"a pear"}]}'

A condition has a key with one of value, version and exists, or the token of a lock.
An op is put, del, touch, push, append, add, confirm or release, with its arguments.
The exit code is 1 if a condition does not hold."#;

#[derive(Args)]
#[command(after_help = EXAMPLE)]
pub(crate) struct Txn {
    /// The conditions and writes as a JSON object, or - for standard input
    #[arg(value_name = "JSON", default_value = STDIN, value_parser = arguments::json_or_stdin)]
    transaction: String,
    #[command(flatten)]
    writer: Writer,
}

/// The part of a transaction that tells where to send it. The service checks the rest.
#[derive(Deserialize)]
struct Names {
    #[serde(default, rename = "if")]
    conditions: Vec<Named>,
    then: Vec<Named>,
}

#[derive(Deserialize)]
struct Named {
    name: String,
}

impl Txn {
    pub(super) fn run(&self) -> Fallible<()> {
        let transaction = arguments::value(&self.transaction)?;
        let Names { conditions, then } = serde_json::from_str(&transaction).map_err(|error| {
            format!("invalid transaction: {error}; nothing changed. See `mosaik txn --help`")
        })?;
        let first = then.iter().chain(&conditions).next();
        let first = first.ok_or("the transaction is empty; nothing changed")?;
        let target = self.writer.find(&first.name, Verb::Txn, Stay::Brief)?;
        print::result(&target.request(target.choose(&[Verb::Txn])?, &transaction)?);
        Ok(())
    }
}
