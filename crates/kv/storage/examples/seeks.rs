//! How long it takes to look up the newest version of a random row, in the store of a node that is stopped:
//! `cargo run --release -p storage --example seeks -- DIR`. The first rounds fill the caches.

#![expect(clippy::disallowed_methods, reason = "it measures")]

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use storage::{CachedEngine, Engine, Family, Result, RocksEngine, RocksOptions, SUFFIX_LEN, StoreDirectory};

const LOOKUPS: usize = 400_000;
const ROUNDS: usize = 8;

fn main() -> Result<()> {
    let Some(directory) = std::env::args().nth(1).map(PathBuf::from) else {
        eprintln!("Name the data directory of a stopped node.");
        std::process::exit(2);
    };
    let engine = RocksEngine::open(StoreDirectory::open(&directory)?, &RocksOptions::default())?;
    let keys = row_keys(&engine)?;
    println!("{} rows", keys.len());
    let cached = CachedEngine::new(Arc::new(engine.clone()), 192 << 20, 24 << 20);
    let mut random = 88_172_645_463_325_252_u64;
    for round in 1..=ROUNDS {
        let mut measure = |engine: &dyn Engine| -> Result<u128> {
            let began = Instant::now();
            for _ in 0..LOOKUPS {
                random ^= random << 13;
                random ^= random >> 7;
                random ^= random << 17;
                engine.seek_suffix(&keys[(random % keys.len() as u64) as usize], [0; SUFFIX_LEN])?;
            }
            Ok(began.elapsed().as_nanos() / LOOKUPS as u128)
        };
        println!("round {round}: {} ns in RocksDB, {} ns with rows cached", measure(&engine)?, measure(&cached)?);
    }
    Ok(())
}

fn row_keys(engine: &RocksEngine) -> Result<Vec<Vec<u8>>> {
    let snapshot = engine.snapshot();
    let mut iter = snapshot.iter(Family::Data, b"", &[0xff; 16]);
    let mut keys: Vec<Vec<u8>> = Vec::new();
    iter.seek(b"")?;
    while iter.valid() {
        keys.push(iter.key()[..iter.key().len() - SUFFIX_LEN].to_vec());
        iter.next()?;
    }
    keys.dedup();
    Ok(keys)
}
