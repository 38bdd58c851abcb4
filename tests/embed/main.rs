//! Integration tests of nodes in the program's own loop, over real sockets.

mod bandwidth;
mod own_loop;
mod peers;
mod runtimes;
mod settings;
mod shutdown;
mod tasks;
mod threads;
