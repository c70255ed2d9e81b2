//! Fuzzes the reader of GeoJSON.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| sql::fuzzing::geojson(input));
