//! The Euclidean space in which an index places values.
//!
//! A value's *coordinates* are its elements, padded with zeros, and normalised if only its direction matters. The tree holds them
//! after a fixed pseudo-random rotation, which keeps distances and makes all dimensions equally informative. Both steps are part
//! of the stored format.

use functions::distance::Distance;
use types::modules::bits::Bits;
use types::modules::vector::Vector;
use types::{Datum, simd};

/// Larger elements are clamped, so that no sum of squares overflows.
const ELEMENT_MAX: f32 = 1e15;

const ROTATION_ROUNDS: u64 = 4;

#[derive(Clone, Copy)]
pub struct Space {
    pub distance: Distance,
    pub dimensions: usize,
}

impl Space {
    /// The number of coordinates.
    pub fn width(&self) -> usize {
        self.dimensions.next_multiple_of(64)
    }

    pub fn origin(&self) -> Vec<f32> {
        vec![0.0; self.width()]
    }

    /// `None` for NULL, for a value of another length, and for one that needs a direction and has none.
    pub fn coordinates(&self, value: &Datum) -> Option<Vec<f32>> {
        let mut point: Vec<f32> = match value.downcast::<Vector>() {
            Some(vector) => vector.0.iter().map(|element| element.clamp(-ELEMENT_MAX, ELEMENT_MAX)).collect(),
            None => value.downcast::<Bits>()?.0.iter().map(|bit| f32::from(*bit)).collect(),
        };
        if point.len() != self.dimensions {
            return None;
        }
        point.resize(self.width(), 0.0);
        if matches!(self.distance, Distance::Cosine | Distance::Jaccard) {
            let scale = Some(simd::dot(&point, &point)).filter(|square| *square > 0.0)?.sqrt().recip();
            point.iter_mut().for_each(|element| *element *= scale);
        }
        Some(point)
    }

    pub fn is_by_product(&self) -> bool {
        self.distance == Distance::NegativeInnerProduct
    }

    /// The quantity that codes estimate: the squared Euclidean distance, or the negative inner product.
    pub fn score(&self, a: &[f32], b: &[f32]) -> f32 {
        if self.is_by_product() { -simd::dot(a, b) } else { simd::squared_distance(a, b) }
    }

    /// The least distance that two values with this score can have.
    pub fn least_distance(&self, score: f32) -> f64 {
        let score = f64::from(score);
        match self.distance {
            Distance::L2 | Distance::L1 => score.max(0.0).sqrt(),
            Distance::Cosine | Distance::Jaccard => (score / 2.0).clamp(0.0, 2.0),
            Distance::NegativeInnerProduct | Distance::Hamming => score,
        }
    }

    /// The rows to find for each wanted one. It is 1 if scores have the order of the distances.
    pub fn oversampling(&self) -> usize {
        match self.distance {
            Distance::L2 | Distance::NegativeInnerProduct | Distance::Cosine | Distance::Hamming => 1,
            Distance::L1 | Distance::Jaccard => 8,
        }
    }
}

/// Each round flips signs, mixes the two halves, and applies the Walsh-Hadamard transform at one end.
pub fn rotated(mut point: Vec<f32>) -> Vec<f32> {
    let (width, block) = (point.len(), 1_usize << point.len().ilog2());
    for round in 0..ROTATION_ROUNDS {
        for (number, elements) in point.chunks_exact_mut(32).enumerate() {
            let signs = scrambled((round << 32) | number as u64) as u32;
            for (bit, element) in elements.iter_mut().enumerate() {
                *element = f32::from_bits(element.to_bits() ^ ((signs >> bit) << 31));
            }
        }
        if block < width {
            butterfly(&mut point);
        }
        let part = if round.is_multiple_of(2) { &mut point[..block] } else { &mut point[width - block..] };
        for round in 1..=block.ilog2() {
            part.chunks_exact_mut(1 << round).for_each(butterfly);
        }
    }
    point
}

#[inline]
fn butterfly(elements: &mut [f32]) {
    use std::f32::consts::FRAC_1_SQRT_2;
    let (low, high) = elements.split_at_mut(elements.len() / 2);
    for (a, b) in low.iter_mut().zip(high) {
        (*a, *b) = ((*a + *b) * FRAC_1_SQRT_2, (*a - *b) * FRAC_1_SQRT_2);
    }
}

/// The element of the SplitMix64 sequence at this position.
pub fn scrambled(position: u64) -> u64 {
    let mut bits = position.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}
