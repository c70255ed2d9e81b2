//! Fuzzes the SQL lexer and parser.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| sql::fuzzing::sql(input));
