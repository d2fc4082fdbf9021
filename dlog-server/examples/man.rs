//! Writes the manual pages of `dlog` and of each of its verbs into a folder: `cargo run --example
//! man -- FOLDER`. `scripts/build/package.sh` packs them.

use clap::CommandFactory;
use dlog_server::cli::Cli;

fn main() -> std::io::Result<()> {
    let folder = std::env::args_os()
        .nth(1)
        .ok_or_else(|| std::io::Error::other("name the folder to write into"))?;
    clap_mangen::generate_to(Cli::command(), folder)
}
