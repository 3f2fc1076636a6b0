//! The simulator, with its invariants and scripted scenarios. It is the only test code that is optimized.
//!
//! In reading order: [`sim`] simulates the hosts and the network, [`program`] what runs in containers, [`invariants`] check
//! each step, [`scenario`] runs scripts, [`reach`] notices checks that no input has reached.

pub mod invariants;
pub mod program;
pub mod reach;
pub mod scenario;
pub mod sim;
