//! Tests that run the simulator.

mod data;
mod pre_deploy;
mod scenarios;
mod schedule;
mod seeds;
mod standby;
