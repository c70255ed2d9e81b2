//! Short codes of points, from which their distances are estimated.
//!
//! A code describes the *residual* r of a point, its offset from a centroid: `|r|` and a factor as two floats, then one small
//! integer for each coordinate. The factor times the inner product of those integers with any vector d estimates `r · d`.

use types::simd;

const HEADER_BYTES: usize = 8;

/// The standard error of an estimate from signs is about `0.8 |r| |d| / √width`. A bound allows for 2.4 times that.
const ERROR_MARGIN: f32 = 1.9;

/// Adding this to a small number leaves the nearest integer in the lowest bits. Unlike a cast, that is vectorised.
const ROUNDING_BIAS: f32 = 12_582_912.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coding {
    /// The integers are +1 and -1, and take one bit each.
    Signs,
    Bytes,
}

impl Coding {
    pub fn code_bytes(self, width: usize) -> usize {
        HEADER_BYTES + if self == Coding::Signs { width / 8 } else { width }
    }

    pub fn encode(self, point: &[f32], centroid: &[f32]) -> Vec<u8> {
        let residual = difference(point, centroid);
        let (square, factor, integers): (f32, f32, Vec<u8>) = match self {
            Coding::Signs => {
                let square = simd::dot(&residual, &residual);
                let magnitudes = simd::sum(&residual, &residual, |element: f32, _| element.abs());
                let signs = |eight: &[f32]| eight.iter().rfold(0_u8, |byte, it| (byte << 1) | u8::from(*it > 0.0));
                (square, square / magnitudes.max(f32::MIN_POSITIVE), residual.chunks(8).map(signs).collect())
            }
            Coding::Bytes => {
                let step = magnitude_max(&residual) / 127.0;
                let steps: Vec<f32> = residual.iter().map(|element| (element / step).round()).collect();
                (simd::dot(&steps, &steps) * step * step, step, steps.iter().map(|it| *it as i8 as u8).collect())
            }
        };
        [&square.sqrt().to_le_bytes()[..], &factor.to_le_bytes(), &integers].concat()
    }
}

/// Scores the codes around one centroid against a target. A score is `base + |r|² - 2 r · d`, or `base - r · d` for products.
pub struct Estimator {
    is_by_product: bool,
    base: f32,
    /// The error of `r · d` to allow for, divided by `|r|`.
    margin: f32,
    direction: Direction,
}

/// The vector d.
enum Direction {
    Exact(Vec<f32>),
    /// Each element is `step * (level - 7.5)`. Each group of 64 levels is sliced into its four bits. With each bit read as a
    /// sign, an element is `step / 2` times their weighted sum, so a product with other signs follows from where they differ.
    Levels {
        planes: Vec<[u64; 4]>,
        step: f32,
        /// The product, in steps, with signs that agree with every bit.
        product_max: f32,
    },
}

impl Estimator {
    pub fn new(coding: Coding, centroid: &[f32], target: &[f32], is_by_product: bool) -> Estimator {
        let direction = if is_by_product { target.to_vec() } else { difference(target, centroid) };
        let square = simd::dot(&direction, &direction);
        let base = if is_by_product { -simd::dot(centroid, target) } else { square };
        let (margin, direction) = match coding {
            Coding::Signs => (ERROR_MARGIN * (square / target.len() as f32).sqrt(), in_levels(&direction)),
            Coding::Bytes => (0.0, Direction::Exact(direction)),
        };
        Estimator { is_by_product, base, margin, direction }
    }

    /// For signs, a lower bound of the score that holds in 99 of 100 cases. For bytes, nearly the score itself.
    #[inline(always)]
    pub fn score(&self, code: &[u8]) -> f32 {
        let (header, integers) = code.split_at(HEADER_BYTES);
        let header = header.as_chunks::<4>().0;
        let (norm, factor) = (f32::from_le_bytes(header[0]), f32::from_le_bytes(header[1]));
        let unscaled = match &self.direction {
            Direction::Exact(direction) => simd::sum(integers, direction, |a: u8, b| f32::from(a as i8) * b),
            Direction::Levels { planes, step, product_max } => {
                let mut counts = [0_u64; 4];
                for (signs, planes) in integers.as_chunks::<8>().0.iter().zip(planes) {
                    // The barrier keeps this short loop from being vectorised across words, which is slower.
                    let signs = std::hint::black_box(u64::from_le_bytes(*signs));
                    for (count, plane) in counts.iter_mut().zip(planes) {
                        *count += u64::from((signs ^ plane).count_ones());
                    }
                }
                let differences = (counts[0] + 2 * counts[1] + 4 * counts[2] + 8 * counts[3]) as u32;
                step * (product_max - differences as f32)
            }
        };
        let product = factor * unscaled + norm * self.margin;
        if self.is_by_product { self.base - product } else { self.base + norm * norm - 2.0 * product }
    }
}

fn in_levels(direction: &[f32]) -> Direction {
    let step = magnitude_max(direction) / 7.5;
    let scale = step.recip();
    let level = |element: &f32| (element * scale + 7.5 + ROUNDING_BIAS).to_bits() as u8 & 15;
    let levels: Vec<u8> = direction.iter().map(level).collect();
    let plane = |group: &[u8], bit: usize| {
        // The multiplication gathers the lowest bits of eight bytes in the highest byte.
        let gather = |eight: u64| ((eight >> bit) & 0x0101_0101_0101_0101).wrapping_mul(0x0102_0408_1020_4080) >> 56;
        group.as_chunks::<8>().0.iter().rfold(0_u64, |plane, eight| (plane << 8) | gather(u64::from_le_bytes(*eight)))
    };
    let planes = levels.chunks(64).map(|group| [0, 1, 2, 3].map(|bit| plane(group, bit))).collect();
    Direction::Levels { planes, step, product_max: 7.5 * levels.len() as f32 }
}

fn difference(a: &[f32], b: &[f32]) -> Vec<f32> {
    a.iter().zip(b).map(|(a, b)| a - b).collect()
}

/// It is never zero. Magnitudes have the order of their bits, and a maximum of integers is vectorised.
fn magnitude_max(elements: &[f32]) -> f32 {
    f32::from_bits(elements.iter().map(|element| element.abs().to_bits()).fold(1e-30_f32.to_bits(), u32::max))
}
