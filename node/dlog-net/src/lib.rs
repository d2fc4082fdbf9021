//! Accepts connections within limits, for every protocol.

mod handshake;
pub mod incoming;
pub mod limiter;
mod pacing;
pub mod settling;
