//! Machines that work, but wrongly or slowly. These tests need root.

mod inodes;
mod links;
mod names;
