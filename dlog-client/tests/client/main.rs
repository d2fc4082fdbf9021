//! The client against a fake cluster in this process: redirects, cuts, deadlines, order, bounds.

mod admin;
mod cancelling;
mod consumer;
mod encryption;
mod fake;
mod ids;
mod places;
mod producer;
mod released_examples;
mod retries;
