//! Gives any selection of packages the features of the whole workspace.
//!
//! Cargo chooses the features of dependencies by the selected packages, so `cargo test -p X` would
//! compile its own copy of most of them. `cargo test -p X -p dlog-features` reuses what
//! `make build` compiled. `scripts/test/check.sh` does that, and `tests/tidy` checks that the
//! features are the same.
