//! Prints what encryption and filters cost. `make bench SUITE=features` runs it.

mod encryption;
mod filters;

fn main() {
    encryption::measure();
    filters::measure();
}
