#![no_main]

use swarm_worker_build::dockerfile::fuzz::{check, seeds};

libfuzzer_sys::fuzz_target!(init: swarm_fuzz::write_seeds(&seeds()), |input: &[u8]| check(input));
