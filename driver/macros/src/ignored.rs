//! Refuses a requirement that a declaration for one side cannot check.

use proc_macro2::TokenStream;
use syn::Ident;

/// Generates a `compile_error!`. `key` is a requirement that `side` must satisfy, in a declaration that
/// has no other side to check it.
pub(crate) fn error(name: &Ident, side: &str, key: &Ident) -> TokenStream {
    let text = format!(
        "`{side} {key}` has no effect in `{name}`, which declares only the {side}: the prefix names \
         who must satisfy a requirement. To check the other side, remove the prefix"
    );
    syn::Error::new(key.span(), text).to_compile_error()
}
