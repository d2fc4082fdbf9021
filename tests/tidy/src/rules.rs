//! The rules, one noun a file.

pub mod arrows;
pub mod attributes;
pub mod built_paths;
pub mod docs;
pub mod features;
pub mod folders;
pub mod idioms;
pub mod markdown;
pub mod mutants;
pub mod named_files;
pub mod paths;
pub mod purity;
pub mod released_names;
pub mod runners;
pub mod sizes;
pub mod wings;
pub mod words;
