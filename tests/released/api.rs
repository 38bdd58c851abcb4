//! The crate of the test for default ids. The recorded ids hash the paths of types in `api::ids`,
//! so the crate and the module must keep their names.

#[cfg(test)]
mod ids;
