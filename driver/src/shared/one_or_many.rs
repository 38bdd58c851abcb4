//! An argument type for setters that accept one value or several.

/// One value, or an iterator of values, that converts into `T`. The marker `V` distinguishes the
/// two implementations and is inferred.
pub trait OneOrMany<T, V> {
    /// Converts the argument into an iterator of `T`.
    fn into_items(self) -> impl Iterator<Item = T>;
}

/// Marks the impls of [`OneOrMany`]: 0 for one value, 1 for several.
#[derive(Clone, Copy, Debug)]
pub struct Variant<const N: usize>;

impl<T, I: Into<T>> OneOrMany<T, Variant<0>> for I {
    fn into_items(self) -> impl Iterator<Item = T> {
        std::iter::once(self.into())
    }
}

impl<T, I: IntoIterator<Item: Into<T>>> OneOrMany<T, Variant<1>> for I {
    fn into_items(self) -> impl Iterator<Item = T> {
        self.into_iter().map(Into::into)
    }
}
