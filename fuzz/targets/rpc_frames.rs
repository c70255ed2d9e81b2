//! Fuzzes the decoders of messages between nodes.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| rpc::fuzzing::frames(input));
