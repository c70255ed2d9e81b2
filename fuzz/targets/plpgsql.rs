//! Fuzzes the PL/pgSQL parser.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| sql::fuzzing::plpgsql(input));
