//! Sums over pairs of floats with SIMD instructions, which are chosen at run time.
//!
//! The order of the additions is fixed, and none is fused with a multiplication. So every processor computes the same bits.

/// Four AVX registers, so that an addition does not wait for the previous one.
const LANES: usize = 32;

/// Runs `work` with AVX2 if the processor has it. That applies to the code that is inlined, so mark the closure `#[inline(always)]`.
#[inline]
pub fn accelerated<T>(work: impl FnOnce() -> T) -> T {
    #[cfg(target_arch = "x86_64")]
    {
        #[target_feature(enable = "avx2,popcnt")]
        fn with_avx2<T>(work: impl FnOnce() -> T) -> T {
            work()
        }
        if std::arch::is_x86_feature_detected!("avx2") && std::arch::is_x86_feature_detected!("popcnt") {
            // SAFETY: the processor has both features.
            return unsafe { with_avx2(work) };
        }
    }
    work()
}

/// The sum of `term` over the pairs of two slices of equal length.
#[inline]
pub fn sum<T: Copy>(a: &[T], b: &[f32], term: impl Fn(T, f32) -> f32) -> f32 {
    accelerated(
        #[inline(always)]
        || sum_in_lanes(a, b, term),
    )
}

pub fn dot(a: &[f32], b: &[f32]) -> f32 {
    sum(a, b, |a, b| a * b)
}

pub fn squared_distance(a: &[f32], b: &[f32]) -> f32 {
    sum(a, b, |a, b| (a - b) * (a - b))
}

#[inline(always)]
fn sum_in_lanes<T: Copy>(a: &[T], b: &[f32], term: impl Fn(T, f32) -> f32) -> f32 {
    debug_assert_eq!(a.len(), b.len());
    let ((a, a_rest), (b, b_rest)) = (a.as_chunks::<LANES>(), b.as_chunks::<LANES>());
    let mut sums = [0.0_f32; LANES];
    for (a, b) in a.iter().zip(b) {
        for (sum, (a, b)) in sums.iter_mut().zip(a.iter().zip(b)) {
            *sum += term(*a, *b);
        }
    }
    a_rest.iter().zip(b_rest).fold(total(sums), |sum, (a, b)| sum + term(*a, *b))
}

/// If this is inlined, the compiler fits the caller's loop to these additions, which makes it several times slower.
#[inline(never)]
fn total(sums: [f32; LANES]) -> f32 {
    let eight: [f32; 8] = std::array::from_fn(|at| (sums[at] + sums[at + 8]) + (sums[at + 16] + sums[at + 24]));
    ((eight[0] + eight[4]) + (eight[2] + eight[6])) + ((eight[1] + eight[5]) + (eight[3] + eight[7]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_instruction_set_does_not_change_the_result() {
        for length in [1_u16, 31, 32, 33, 384, 1000] {
            let a: Vec<f32> = (0..length).map(|at| f32::from(at) / 7.0).collect();
            let b: Vec<f32> = (0..length).map(|at| 3.0 / f32::from(at + 2)).collect();
            assert_eq!(dot(&a, &b).to_bits(), sum_in_lanes(&a, &b, |a, b| a * b).to_bits());
            let in_order: f32 = a.iter().zip(&b).map(|(a, b)| a * b).sum();
            assert!((dot(&a, &b) - in_order).abs() <= in_order * 1e-5);
        }
    }
}
