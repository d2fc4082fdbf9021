//! Machines that work, but wrongly or slowly. These tests need root.

mod links;
mod names;
