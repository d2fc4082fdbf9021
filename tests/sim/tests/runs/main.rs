//! Whole runs of the simulator, from seeds and from scripts.

mod broken;
mod command;
mod same_trace;
mod scenarios;
mod seeds;
