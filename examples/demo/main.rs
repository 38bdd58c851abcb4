//! An exchange of several processes that survives the loss of its leader.

fn main() {}
