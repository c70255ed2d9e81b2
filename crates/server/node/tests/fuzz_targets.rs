//! A short, seeded run of the fuzz targets in `fuzz/`, without libFuzzer. `CAIRN_FUZZ_ROUNDS` makes it longer.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

const ROUNDS: u64 = 3_000;
const BOUNDARY_BYTES: [u8; 6] = [0, 1, 0x7f, 0x80, 0xff, b'9'];

fn mutate(input: &mut Vec<u8>, donor: &[u8], rng: &mut StdRng) {
    let at = rng.random_range(0..=input.len());
    let end = rng.random_range(at..=input.len().min(at + 8));
    let replacement = match rng.random_range(0..6) {
        0 => Vec::new(),
        1 => (at..end).map(|_| rng.random()).collect(),
        2 => vec![*BOUNDARY_BYTES.choose(rng).expect("there are some"); end - at],
        3 => input[at..end].repeat(rng.random_range(2..20)),
        4 => donor.iter().skip(rng.random_range(0..donor.len())).take(rng.random_range(1..30)).copied().collect(),
        _ => return input.truncate(at),
    };
    input.splice(at..end, replacement);
}

fn fuzz(name: &str, target: fn(&[u8])) {
    let entries = std::fs::read_dir(format!("../../../fuzz/seeds/{name}")).expect("each target has seeds");
    let mut seeds: Vec<Vec<u8>> = entries.map(|entry| std::fs::read(entry.unwrap().path()).unwrap()).collect();
    seeds.sort();
    let rounds = std::env::var("CAIRN_FUZZ_ROUNDS").map_or(ROUNDS, |rounds| rounds.parse().expect("it is a number"));
    let mut rng = StdRng::seed_from_u64(1);
    for _ in 0..rounds {
        let mut input = seeds.choose(&mut rng).expect("there are some").clone();
        for _ in 0..rng.random_range(0..4) {
            mutate(&mut input, seeds.choose(&mut rng).expect("there are some"), &mut rng);
        }
        assert!(std::panic::catch_unwind(|| target(&input)).is_ok(), "{name} panics on {}", input.escape_ascii());
    }
}

#[test]
fn startup() {
    fuzz("startup", pgfront::fuzzing::startup);
}

#[test]
fn messages() {
    fuzz("messages", pgfront::fuzzing::messages);
}

#[test]
fn statements() {
    fuzz("statements", sql::fuzzing::sql);
}

#[test]
fn plpgsql() {
    fuzz("plpgsql", sql::fuzzing::plpgsql);
}

#[test]
fn type_input() {
    fuzz("type_input", sql::fuzzing::type_input);
}

#[test]
fn rpc_frames() {
    fuzz("rpc_frames", rpc::fuzzing::frames);
}

#[test]
fn wkb() {
    fuzz("wkb", sql::fuzzing::wkb);
}

#[test]
fn wkt() {
    fuzz("wkt", sql::fuzzing::wkt);
}

#[test]
fn geojson() {
    fuzz("geojson", sql::fuzzing::geojson);
}
