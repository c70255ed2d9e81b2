//! The codes by which a vector index estimates distances.

#[allow(dead_code, reason = "the tests need only a part of it")]
#[path = "../src/vector_index/codes.rs"]
mod codes;
#[path = "../src/vector_index/rank.rs"]
mod rank;
#[allow(dead_code, reason = "the tests need only a part of it")]
#[path = "../src/vector_index/space.rs"]
mod space;

use types::simd;

use self::codes::{Coding, Estimator};
use self::rank::{UNBOUNDED, score_rank};
use self::space::{rotated, scrambled};

fn point(seed: u64, dimensions: u64) -> Vec<f32> {
    let element = |at: u64| if at < dimensions { (scrambled((seed << 16) + at) % 1000) as f32 / 1000.0 } else { 0.0 };
    (0..dimensions.next_multiple_of(64)).map(element).collect()
}

/// Stored indexes depend on these bytes.
#[test]
fn the_rotation_and_the_codes_keep_their_format() {
    let point = rotated((0..192_u8).map(f32::from).collect());
    let [signs, bytes] = [Coding::Signs, Coding::Bytes].map(|coding| coding.encode(&point, &[0.0; 192]));
    let expected: [u8; 24] =
        [110, 188, 154, 53, 88, 255, 78, 89, 142, 122, 208, 13, 100, 26, 40, 230, 79, 160, 77, 122, 145, 81, 139, 107];
    assert_eq!(signs[8..], expected);
    assert_eq!(bytes[8..14], [-5, 93, 7, 9, -97, 12].map(i8::cast_unsigned));
}

#[test]
fn estimates_are_close_and_bounds_hold() {
    for (dimensions, is_by_product) in [(3, false), (64, true), (384, false), (384, true), (900, false)] {
        let mut exceeded = 0;
        for seed in 0..200 {
            let plain = [0, 1, 2].map(|number| point(3 * seed + number, dimensions));
            let score = match is_by_product {
                true => -simd::dot(&plain[0], &plain[1]),
                false => simd::squared_distance(&plain[0], &plain[1]),
            };
            let [member, target, centroid] = plain.map(rotated);
            let [bound, estimate] = [Coding::Signs, Coding::Bytes].map(|coding| {
                Estimator::new(coding, &centroid, &target, is_by_product).score(&coding.encode(&member, &centroid))
            });
            let unit = (dimensions as f32).sqrt();
            assert!((estimate - score).abs() < 0.02 * unit, "{dimensions}: {estimate} for {score}");
            assert!(bound > score - 1.5 * unit, "{dimensions}: {bound} for {score}");
            exceeded += usize::from(bound > score);
        }
        assert!(exceeded <= 6, "{dimensions}: {exceeded}");
    }
}

#[test]
fn ranks_have_the_order_of_their_scores() {
    let ranks = [f32::NEG_INFINITY, -2.0, -1e-40, 0.0, 1e-40, 2.0, f32::INFINITY, f32::NAN].map(score_rank);
    assert!(ranks.is_sorted_by(|a, b| a < b) && ranks[7] < UNBOUNDED);
    assert_eq!(score_rank(-0.0), score_rank(0.0));
}
