//! Empty in ordinary builds. `cargo xtask mutants` replaces this file with the switch that selects
//! an injected bug (`tools/xtask/mutants/switch.rs`).
