//! The distances of the extension vector, as indexes and sorts need to know them.

use types::{FunctionId, procs, simd};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Distance {
    L2,
    NegativeInnerProduct,
    Cosine,
    L1,
    Hamming,
    Jaccard,
}

impl Distance {
    pub fn of_function(function: FunctionId) -> Option<Distance> {
        Some(match procs::by_id(function)?.source {
            "l2_distance" => Distance::L2,
            "vector_negative_inner_product" => Distance::NegativeInnerProduct,
            "cosine_distance" => Distance::Cosine,
            "l1_distance" => Distance::L1,
            "hamming_distance" => Distance::Hamming,
            "jaccard_distance" => Distance::Jaccard,
            _ => return None,
        })
    }

    pub fn of_operator_class(name: &str) -> Option<Distance> {
        Some(match name {
            "vector_l2_ops" | "halfvec_l2_ops" => Distance::L2,
            "vector_ip_ops" | "halfvec_ip_ops" => Distance::NegativeInnerProduct,
            "vector_cosine_ops" | "halfvec_cosine_ops" => Distance::Cosine,
            "vector_l1_ops" | "halfvec_l1_ops" => Distance::L1,
            "bit_hamming_ops" => Distance::Hamming,
            "bit_jaccard_ops" => Distance::Jaccard,
            _ => return None,
        })
    }

    /// A narrow interval that contains the result of the SQL function, computed with SIMD. `None` if the function may fail,
    /// overflow or return NaN. `b_squared` is the inner product of `b` with itself.
    ///
    /// Both add the same terms in different orders. Such sums of n terms differ by at most n ε times the sum of the magnitudes.
    pub fn bounds(self, a: &[f32], b: &[f32], b_squared: f32) -> Option<(f64, f64)> {
        if a.len() != b.len() {
            return None;
        }
        let moderate = |sum: f32| (1e-20..1e30).contains(&sum).then_some(f64::from(sum));
        let (value, magnitude) = match self {
            Distance::L2 => moderate(simd::squared_distance(a, b)).map(|sum| (sum.sqrt(), sum.sqrt()))?,
            Distance::L1 => moderate(simd::sum(a, b, |a, b| (a - b).abs())).map(|sum| (sum, sum))?,
            Distance::NegativeInnerProduct => {
                (-f64::from(simd::dot(a, b)), moderate(simd::sum(a, b, |a, b| (a * b).abs()))?)
            }
            Distance::Cosine => {
                let norms = (moderate(simd::dot(a, a))? * moderate(b_squared)?).sqrt();
                (1.0 - (f64::from(simd::dot(a, b)) / norms).clamp(-1.0, 1.0), 2.0)
            }
            Distance::Hamming | Distance::Jaccard => return None,
        };
        let error = magnitude * 2.0 * a.len() as f64 * f64::from(f32::EPSILON);
        Some((value - error, value + error))
    }
}
