#![no_main]

use swarm_stack::fuzz::env::{check, seeds};

libfuzzer_sys::fuzz_target!(init: swarm_fuzz::write_seeds(&seeds()), |input: &[u8]| check(input));
