//! The quick tests: real quotes, and Intel's library.

#[cfg(feature = "libtdx-attest")]
mod libtdx_attest;
mod real_quotes;
