//! Links over TCP where UDP is blocked, and bulk data that moves between UDP and TCP.

mod black_hole;
mod blocked_udp;
mod bulk;
mod path_choice;
mod stage;
