//! Prints default ids, one per line. They derive from type names, so moving a type or updating the
//! compiler can change them. Upgraded nodes would then miss their peers and their data.
//!
//! The recorded ids hash the paths of types in `api::ids`, so the crate and that module must keep
//! their names.

mod ids;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    ids::print().await
}
