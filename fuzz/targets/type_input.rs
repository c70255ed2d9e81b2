//! Fuzzes the text and binary input of all types.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| sql::fuzzing::type_input(input));
