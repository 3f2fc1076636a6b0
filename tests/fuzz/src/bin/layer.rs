#![no_main]

use swarm_worker_image::fuzz::layer::{check, seeds};

libfuzzer_sys::fuzz_target!(init: swarm_fuzz::write_seeds(&seeds()), |input: &[u8]| swarm_fuzz::in_scratch(|dir| check(input, dir)));
