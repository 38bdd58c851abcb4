//! The timeout of the programs in this folder. They are built without the test kit.

use std::{env, sync::LazyLock, time::Duration};

/// The limit for one step, which only detects a hang. `TIME_FACTOR` multiplies it.
pub static TIMEOUT: LazyLock<Duration> = LazyLock::new(|| {
    let factor = env::var("TIME_FACTOR").map_or(Ok(1.0), |text| text.trim().parse());
    Duration::from_secs(120).mul_f64(factor.expect("TIME_FACTOR is a number"))
});
