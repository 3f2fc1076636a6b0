#![no_main]

use swarm_manager_traefik::fuzz::{check, seeds};

libfuzzer_sys::fuzz_target!(init: swarm_fuzz::write_seeds(&seeds()), |input: &[u8]| check(input));
