//! Generates the code for `stream!`: a marker struct and a trait impl for each side.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};

use crate::{
    crate_path::CratePath,
    declaration::{Declaration, Id, Side},
    marker::{Sides, local, online_constructor},
    options::Calls,
};

/// Expands a `stream!`. The items are generated even if an option is invalid, so that its error is
/// not followed by another one for each use of the name.
pub(crate) fn stream(facade: &CratePath, declared: &Declaration) -> TokenStream {
    let sides = Vec::from_iter(declared.marker.sides());
    let calls = Calls::of(&declared.entries, &sides);
    let (errors, structure) = (calls.errors(), declared.marker.structure());
    let sides = sides.iter().map(|side| implementation(facade, declared, *side, &calls.on(*side)));
    quote!(#errors #structure #(#sides)*)
}

fn implementation(
    facade: &CratePath,
    declared: &Declaration,
    side: Side,
    calls: &[&TokenStream],
) -> TokenStream {
    let datum = &declared.types;
    let open = format_ident!("{}", side.word());
    let (handle, contract) = match side {
        Side::Producer => (format_ident!("Producer"), format_ident!("StreamProducer")),
        Side::Consumer => (format_ident!("Consumer"), format_ident!("StreamConsumer")),
    };
    let header = declared.marker.impl_header(&quote!(#facade::streams::#contract for));
    let network = local("network");
    let opens = quote!(<Self as #facade::streams::#contract>::#open);
    let online =
        online_constructor(facade, &format_ident!("online_{open}"), &opens, &quote!(Self::#handle));
    let id = stream_id(declared);
    let errors = declared.unchecked_requirements();
    let builder = quote!(#network.streams().#open::<#datum>() #id #(#calls)*);
    let worker = (side == Side::Consumer).then(|| worker(facade, declared, &builder));
    let build = match side {
        Side::Producer => quote!(#builder.build_or_existing()),
        Side::Consumer => quote!(#builder.build()),
    };
    quote! {
        #header {
            type #handle = #facade::streams::#handle<#datum>;

            fn #open(#network: &#facade::__private::NetworkHandle) -> Self::#handle {
                #errors
                #build
            }

            #online
        }

        #worker
    }
}

/// Generates the `StreamWorker` impl, which joins a consumer group.
fn worker(facade: &CratePath, declared: &Declaration, builder: &TokenStream) -> TokenStream {
    let datum = &declared.types;
    let header = declared.marker.impl_header(&quote!(#facade::streams::StreamWorker for));
    let [network, shared] = ["network", "name"].map(local);
    quote! {
        #header {
            type Worker = #facade::streams::Worker<#datum>;

            fn worker(#network: &#facade::__private::NetworkHandle, #shared: &str) -> Self::Worker {
                #builder.shared(#shared).build()
            }
        }
    }
}

/// Generates the `with_stream_id` call, if the declaration has an explicit id.
fn stream_id(declaration: &Declaration) -> Option<TokenStream> {
    let id = match declaration.id.as_ref()? {
        Id::Text(text) => quote!(#text),
        Id::Expr(expr) => quote!(#expr),
    };
    Some(quote!(.with_stream_id(#id)))
}

#[cfg(test)]
mod tests {
    use std::str::FromStr;

    use syn::{Fields, File, Item, Visibility};

    use super::*;
    use crate::crate_path::Invocation;

    fn run(input: &str) -> TokenStream {
        let tokens = TokenStream::from_str(&format!("@::mosaik; {input}")).expect(input);
        Invocation::run(tokens, stream)
    }

    fn items(input: &str) -> Vec<Item> {
        syn::parse2::<File>(run(input)).unwrap_or_else(|error| panic!("{input}: {error}")).items
    }

    /// Returns the names of the implemented traits, in order.
    fn traits(items: &[Item]) -> Vec<String> {
        let of = |item: &Item| match item {
            Item::Impl(item) => {
                let path = &item.trait_.as_ref().expect("a trait").0;
                Some(path.segments.last().expect("a segment").ident.to_string())
            }
            _ => None,
        };
        items.iter().filter_map(of).collect()
    }

    #[test]
    fn both_sides() {
        let expected = quote! {
            #[doc = "Ticks."]
            #[allow(non_camel_case_types)]
            pub struct Ticks;

            impl ::mosaik::streams::StreamProducer for Ticks {
                type Producer = ::mosaik::streams::Producer<u64>;

                fn producer(network: &::mosaik::__private::NetworkHandle) -> Self::Producer {
                    network.streams().producer::<u64>()
                        .with_stream_id(ID)
                        .require(demand)
                        .build_or_existing()
                }

                fn online_producer(
                    network: &::mosaik::__private::NetworkHandle,
                ) -> impl ::core::future::Future<Output = Self::Producer>
                    + ::core::marker::Send
                    + ::core::marker::Sync
                    + 'static {
                    let made = <Self as ::mosaik::streams::StreamProducer>::producer(network);
                    let online = made.when().online();
                    async move {
                        online.await;
                        made
                    }
                }
            }

            impl ::mosaik::streams::StreamConsumer for Ticks {
                type Consumer = ::mosaik::streams::Consumer<u64>;

                fn consumer(network: &::mosaik::__private::NetworkHandle) -> Self::Consumer {
                    network.streams().consumer::<u64>().with_stream_id(ID).with_backoff(policy).build()
                }

                fn online_consumer(
                    network: &::mosaik::__private::NetworkHandle,
                ) -> impl ::core::future::Future<Output = Self::Consumer>
                    + ::core::marker::Send
                    + ::core::marker::Sync
                    + 'static {
                    let made = <Self as ::mosaik::streams::StreamConsumer>::consumer(network);
                    let online = made.when().online();
                    async move {
                        online.await;
                        made
                    }
                }
            }
        };
        let input =
            "#[doc = \"Ticks.\"] pub Ticks = u64, ID, consumer require: demand, backoff: policy";
        assert_eq!(run(input).to_string(), format!("{expected} {}", worker_of_ticks()));
    }

    fn worker_of_ticks() -> TokenStream {
        quote! {
            impl ::mosaik::streams::StreamWorker for Ticks {
                type Worker = ::mosaik::streams::Worker<u64>;

                fn worker(network: &::mosaik::__private::NetworkHandle, name: &str) -> Self::Worker {
                    network.streams().consumer::<u64>().with_stream_id(ID).with_backoff(policy)
                        .shared(name)
                        .build()
                }
            }
        }
    }

    #[test]
    fn one_side() {
        assert_eq!(traits(&items("X = u8")), ["StreamProducer", "StreamConsumer", "StreamWorker"]);
        assert_eq!(traits(&items("producer X = u8")), ["StreamProducer"]);
        assert_eq!(traits(&items("pub consumer X = u8")), ["StreamConsumer", "StreamWorker"]);
    }

    #[test]
    fn ids() {
        assert!(!run("X = u8").to_string().contains("with_stream_id"));
        let text = run("X = u8, \"a\"").to_string();
        assert!(text.contains(". with_stream_id (\"a\")"), "{text}");
    }

    #[test]
    fn generics_are_held_by_a_private_field() {
        let items = items("pub X<'a, T: Datum, U = u8, const N: usize> where T: Copy = [T; N]");
        let Item::Struct(item) = &items[0] else { panic!("a struct comes first") };
        let Fields::Unnamed(fields) = &item.fields else { panic!("a tuple struct") };
        let [field] = &fields.unnamed.iter().collect::<Vec<_>>()[..] else { panic!("one field") };
        assert!(matches!(field.vis, Visibility::Inherited));
        assert!(item.generics.where_clause.is_some());
        let Item::Impl(item) = &items[1] else { panic!("an impl comes second") };
        let (head, _, clause) = item.generics.split_for_impl();
        assert_eq!(quote!(#head).to_string(), "< 'a , T : Datum , U , const N : usize >");
        assert_eq!(quote!(#clause).to_string(), "where T : Copy");
    }

    #[test]
    fn no_generics_no_field() {
        let Item::Struct(item) = items("X = u8").swap_remove(0) else { panic!("a struct first") };
        assert!(matches!(item.fields, Fields::Unit));
    }

    #[test]
    fn conditional_compilation_covers_the_impls() {
        let output = run("#[cfg(unix)] #[derive(Debug)] X = u8").to_string();
        assert_eq!(output.matches("# [cfg (unix)]").count(), 4);
        assert_eq!(output.matches("derive").count(), 1);
    }

    #[test]
    fn errors_leave_the_items_in_place() {
        let items = items("X = u8, nope: 1, producer criteria: 2");
        assert!(matches!(&items[..2], [Item::Macro(_), Item::Macro(_)]));
        assert_eq!(traits(&items).len(), 3);
    }
}
