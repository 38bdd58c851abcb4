//! Warns about a requirement that a declaration for one side cannot check.

use proc_macro2::TokenStream;
use quote::quote_spanned;
use syn::Ident;

use crate::crate_path::CratePath;

/// Generates a statement that warns when it is compiled and when it runs. `key` is a requirement that
/// `side` must satisfy, in a declaration that has no other side to check it.
pub(crate) fn warning(facade: &CratePath, name: &Ident, side: &str, key: &Ident) -> TokenStream {
    let text = format!(
        "`{side} {key}` has no effect in `{name}`, which declares only the {side}: the prefix names \
         who must satisfy a requirement. To check the other side, remove the prefix"
    );
    // A procedural macro can only warn by using a deprecated item.
    quote_spanned! {key.span()=>
        {
            #[deprecated(note = #text)]
            const IGNORED_REQUIREMENT: &str = #text;
            #facade::__private::warn(IGNORED_REQUIREMENT);
        }
    }
}
