//! Builds only the parts that have long stress runs, for `cargo xtask stress`.

#[path = "calls/main.rs"]
mod calls;
mod common;
#[path = "cuts/main.rs"]
mod cuts;
#[path = "flood/main.rs"]
mod flood;
#[path = "hostile/main.rs"]
mod hostile;
#[path = "overload/main.rs"]
mod overload;
mod support;
