//! The marker struct with which every declaration begins, and the impls that it gets.
//!
//! ```text
//! attr* vis? mode? Name generics? where? =
//! ```

use proc_macro2::{Span, TokenStream};
use quote::quote;
use syn::{
    Attribute, GenericParam, Generics, Ident, Token, Visibility,
    ext::IdentExt,
    parse::{Parse, ParseStream},
};

use crate::crate_path::CratePath;

/// The start of a `stream!`, `function!` or `collection!`.
pub(crate) struct Marker<S> {
    pub(crate) attributes: Vec<Attribute>,
    pub(crate) visibility: Visibility,
    /// The side that was named, if any.
    pub(crate) mode: Option<S>,
    pub(crate) name: Ident,
    pub(crate) generics: Generics,
}

impl<S: Sides> Marker<S> {
    /// Returns the side that was named, or else both.
    pub(crate) fn sides(&self) -> impl Iterator<Item = S> {
        S::BOTH.into_iter().filter(|side| self.mode.is_none_or(|only| only == *side))
    }

    /// Generates a unit struct, or one with a `PhantomData` field if it is generic.
    pub(crate) fn structure(&self) -> TokenStream {
        let Self { attributes, visibility, name, generics, .. } = self;
        let where_clause = &generics.where_clause;
        let field = (!generics.params.is_empty()).then(|| {
            let uses = generics.params.iter().filter_map(|param| match param {
                GenericParam::Lifetime(param) => {
                    let lifetime = &param.lifetime;
                    Some(quote!(&#lifetime ()))
                }
                GenericParam::Type(param) => {
                    let ident = &param.ident;
                    Some(quote!(::core::marker::PhantomData<#ident>))
                }
                GenericParam::Const(_) => None,
            });
            quote!((::core::marker::PhantomData<fn() -> (#(#uses,)*)>))
        });
        quote! {
            #(#attributes)*
            #[allow(non_camel_case_types)]
            #visibility struct #name #generics #field #where_clause;
        }
    }

    /// Generates the header of an impl for the struct, under the struct's `cfg` attributes.
    /// `contract` is `Trait for`, or empty for an inherent impl.
    pub(crate) fn impl_header(&self, contract: &TokenStream) -> TokenStream {
        let Self { attributes, name, generics, .. } = self;
        let conditions = attributes.iter().filter(|attribute| attribute.path().is_ident("cfg"));
        let (parameters, arguments, where_clause) = generics.split_for_impl();
        quote!(#(#conditions)* impl #parameters #contract #name #arguments #where_clause)
    }
}

impl<S: Sides> Parse for Marker<S> {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let attributes = input.call(Attribute::parse_outer)?;
        let visibility = input.parse()?;
        let mode = S::parse_before_word(input)?;
        let name: Ident = input.parse()?;
        if input.peek(Ident) {
            let [one, other] = S::BOTH.map(S::word);
            let why = format!("expected `{one}`, `{other}` or the name alone before `=`");
            return Err(syn::Error::new(name.span(), why));
        }
        let mut generics: Generics = input.parse()?;
        generics.where_clause = input.parse()?;
        input.parse::<Token![=]>()?;
        Ok(Self { attributes, visibility, mode, name, generics })
    }
}

/// The two sides of a stream, a function or a collection.
pub(crate) trait Sides: Copy + Eq {
    const BOTH: [Self; 2];

    /// Returns the keyword for this side, as used in the grammar and in errors.
    fn word(self) -> &'static str;

    /// Consumes the keyword of a side, but only if another identifier follows it.
    fn parse_before_word(input: ParseStream<'_>) -> syn::Result<Option<Self>> {
        let is_followed = input.peek2(Ident::peek_any) && !input.peek2(Token![where]);
        let word = input.fork().parse::<Ident>().ok().filter(|_| is_followed);
        let side = word.and_then(|word| Self::BOTH.into_iter().find(|side| word == side.word()));
        if side.is_some() {
            input.parse::<Ident>()?;
        }
        Ok(side)
    }
}

/// Returns the name of a hygienic local, which the expressions of the caller cannot see.
pub(crate) fn local(name: &str) -> Ident {
    Ident::new(name, Span::mixed_site())
}

/// Generates the constructor `name`, which calls `open` and resolves when that handle is online.
pub(crate) fn online_constructor(
    facade: &CratePath,
    name: &Ident,
    open: &TokenStream,
    handle: &TokenStream,
) -> TokenStream {
    let [network, made, online] = ["network", "made", "online"].map(local);
    quote! {
        fn #name(
            #network: &#facade::__private::NetworkHandle,
        ) -> impl ::core::future::Future<Output = #handle>
            + ::core::marker::Send
            + ::core::marker::Sync
            + 'static {
            let #made = #open(#network);
            let #online = #made.when().online();
            async move {
                #online.await;
                #made
            }
        }
    }
}
