//! `mosaik tdx collateral`

use std::{error::Error, path::PathBuf, process::ExitCode};

use clap::Args;
use mosaik_tee::tdx::Collateral;

use super::moment;
use crate::input;

#[derive(Args)]
pub(crate) struct Arguments {
    /// The four answers, as `curl --include` saves them, in any order
    #[arg(required = true)]
    answers: Vec<PathBuf>,
}

/// Prints the collateral as JSON, and to whom it may concern how long it is good.
pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, Box<dyn Error>> {
    let answers = arguments.answers.iter().map(|file| input::read(file));
    let collateral = Collateral::from_answers(answers.collect::<Result<Vec<_>, _>>()?)?;
    outln!("{}", collateral.to_json());
    errln!("good until {}", moment(collateral.valid_until()));
    Ok(ExitCode::SUCCESS)
}
