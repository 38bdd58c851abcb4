//! The public API: types, bounds, ids and declarations.

mod collections;
mod compile_errors;
mod function_faults;
mod function_streams;
mod functions;
mod glob_imports;
mod ids;
mod ignored_guards;
mod node_defaults;
mod prelude;
mod runtimes;
mod secret_files;
mod seed_lists;
mod simulated_failures;
mod simulated_files;
mod simulated_reports;
mod simulated_tokio;
mod spawned_calls;
mod stream_macro;
mod test_scopes;
mod ticket_clocks;
mod tickets;
mod trait_bounds;
mod valgrind;
mod watched_files;
mod weak_validators;
