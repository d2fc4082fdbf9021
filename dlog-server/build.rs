//! Links the development build so that it starts quickly, and warns if its RocksDB gets into
//! another.

use std::env;

fn main() {
    println!("cargo:rerun-if-env-changed=ROCKSDB_LIB_DIR");
    let is_development = env::var("PROFILE").is_ok_and(|profile| profile == "debug");
    // Unoptimised code has so many addresses that relocating them is much of a short command's
    // time.
    if is_development && env::var("TARGET").is_ok_and(|target| target == "x86_64-unknown-linux-gnu")
    {
        println!("cargo:rustc-link-arg-bins=-no-pie");
    }
    if !is_development && env::var("ROCKSDB_LIB_DIR").is_ok_and(|folder| folder.contains("-quick-"))
    {
        println!(
            "cargo:warning=this build links the unoptimised RocksDB of `make setup`, which slows \
             tables and consumer groups down. Use `make dist`, or set \
             ROCKSDB_LIB_DIR=$(scripts/build/rocksdb.sh --full)."
        );
    }
}
