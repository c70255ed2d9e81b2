//! The shards of a hash-sharded index.

#[path = "../src/shard.rs"]
mod shard;

use keyspace::encoding;

use self::shard::{hash, shard_of};

fn of_number(number: i64, shards: u32) -> u32 {
    let mut columns = Vec::new();
    encoding::put_int(&mut columns, number);
    shard_of(&columns, shards)
}

/// Stored rows depend on these values.
#[test]
fn shard_numbers_are_stable() {
    assert_eq!(hash(b""), 0xefd0_1f60_ba99_2926);
    assert_eq!(hash(b"a"), 0x82a2_a958_a9be_ce5b);
    assert_eq!(hash(b"foobar"), 0x2c22_1949_22d1_672b);
    let first_ten = |shards| (1..=10).map(|number| of_number(number, shards)).collect::<Vec<_>>();
    assert_eq!(first_ten(2), [0, 1, 1, 0, 0, 1, 0, 0, 0, 0]);
    assert_eq!(first_ten(8), [4, 1, 3, 2, 4, 7, 4, 0, 6, 0]);
    assert_eq!(first_ten(256), [244, 129, 75, 74, 140, 23, 76, 144, 86, 112]);
}

#[test]
fn ascending_keys_are_spread_evenly() {
    for shards in [2_u32, 3, 8, 16] {
        // A sequence, a sequence with increment 1000, and timestamps.
        for (start, step) in [(1, 1), (0, 1000), (1_700_000_000_000_000, 1)] {
            let mut counts = vec![0_u32; shards as usize];
            (0..100_000).for_each(|at| counts[of_number(start + at * step, shards) as usize] += 1);
            let fair = 100_000 / shards;
            let is_fair = |count: &u32| count.abs_diff(fair) < fair / 10;
            assert!(counts.iter().all(is_fair), "{shards} shards from {start} by {step}: {counts:?}");
        }
    }
}
