//! Drives each core without a node, through `handle` and `deadline` only.
//!
//! Each test ends by comparing the inputs that it gave and the outputs that it saw with the source of
//! the core's enums, so a new variant needs a step here.
#![allow(clippy::unwrap_used, reason = "tests")]

/// Returns `$value` for the first output that matches, and fails if there is none.
macro_rules! find {
    ($outputs:expr, $pattern:pat $(if $guard:expr)? => $value:expr) => {{
        let outputs = &$outputs;
        let found = outputs.iter().find_map(|output| match output {
            $pattern $(if $guard)? => Some($value),
            _ => None,
        });
        found.unwrap_or_else(|| panic!("no {} in {outputs:#?}", stringify!($pattern)))
    }};
    ($outputs:expr, $pattern:pat $(if $guard:expr)?) => {
        find!($outputs, $pattern $(if $guard)? => ())
    };
}

mod connections;
mod deletion;
mod driver_mistakes;
mod harness;
mod hosting;
mod lease;
mod raft;
mod readiness;
mod redundancy;
mod services;
