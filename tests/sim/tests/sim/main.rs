//! Tests that run the simulator.

mod data;
mod floating;
mod pre_deploy;
mod rebalance;
mod scenarios;
mod schedule;
mod seeds;
mod stack_model;
mod standby;
