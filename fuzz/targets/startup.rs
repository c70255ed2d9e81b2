//! Fuzzes the decoder of startup packets.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| pgfront::fuzzing::startup(input));
