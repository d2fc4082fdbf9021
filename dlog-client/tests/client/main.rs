//! The client against a fake cluster in this process: redirects, cuts, deadlines, order, bounds.

mod admin;
mod cancelling;
mod consumer;
mod encryption;
mod fake;
mod ids;
mod places;
mod producer;
mod released;
mod released_0_2;
mod released_0_3;
mod released_0_4;
mod released_0_5;
mod released_0_6;
mod released_0_7;
mod released_0_8;
mod retries;
