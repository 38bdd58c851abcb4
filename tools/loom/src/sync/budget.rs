//! A stand-in for the driver's budget. The models have no event loop to yield to.

use std::task::{Context, Poll};

#[derive(Debug)]
pub(crate) enum Budget {}

impl Budget {
    pub(crate) fn poll(&self, _: &Context<'_>) -> Poll<()> {
        match *self {}
    }

    pub(crate) fn track<T>(&self, _: Poll<T>) -> Poll<T> {
        match *self {}
    }
}
