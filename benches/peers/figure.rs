//! A measured value, and its form in the output of an agent.

use std::{fmt, str::FromStr};

use anyhow::{Context as _, Error, Result};

/// One measured value.
pub(crate) struct Figure {
    /// The name within the workload. Empty for the workload's main figure.
    pub(crate) name: String,
    pub(crate) value: f64,
    pub(crate) unit: String,
}

impl Figure {
    pub(crate) fn new(name: &str, value: f64, unit: &str) -> Self {
        Self { name: name.to_owned(), value, unit: unit.to_owned() }
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{},{},{}", self.name, self.value, self.unit)
    }
}

impl FromStr for Figure {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let fields = <[&str; 3]>::try_from(Vec::from_iter(text.split(','))).ok();
        let [name, value, unit] = fields.with_context(|| format!("`{text}` is not a figure"))?;
        Ok(Self::new(name, value.parse()?, unit))
    }
}
