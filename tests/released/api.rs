//! The test of the default ids. The recorded ids hash the paths of types in `api::ids`, so
//! the crate and that module must keep their names.

#[cfg(test)]
mod ids;
