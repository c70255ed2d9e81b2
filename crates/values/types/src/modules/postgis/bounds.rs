//! Bounding boxes in any number of dimensions.

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bounds<const N: usize> {
    pub min: [f64; N],
    pub max: [f64; N],
}

impl<const N: usize> Bounds<N> {
    /// The box of no positions, which overlaps none.
    pub const EMPTY: Bounds<N> = Bounds { min: [f64::INFINITY; N], max: [f64::NEG_INFINITY; N] };

    /// An ordinate that is NaN is ignored.
    pub fn around(positions: impl IntoIterator<Item = [f64; N]>) -> Bounds<N> {
        positions.into_iter().fold(Bounds::EMPTY, |all, position| all.union(Bounds { min: position, max: position }))
    }

    pub fn union(self, other: Bounds<N>) -> Bounds<N> {
        Bounds {
            min: std::array::from_fn(|axis| self.min[axis].min(other.min[axis])),
            max: std::array::from_fn(|axis| self.max[axis].max(other.max[axis])),
        }
    }

    pub fn expanded(self, margins: [f64; N]) -> Bounds<N> {
        Bounds {
            min: std::array::from_fn(|axis| self.min[axis] - margins[axis]),
            max: std::array::from_fn(|axis| self.max[axis] + margins[axis]),
        }
    }

    /// The smallest enclosing box in single precision. The box operators of PostGIS compare these.
    pub fn rounded(self) -> Bounds<N> {
        let down = |value: f64| {
            let near = value.clamp(f32::MIN.into(), f32::MAX.into()) as f32;
            f64::from(if f64::from(near) > value { near.next_down().max(f32::MIN) } else { near })
        };
        Bounds { min: self.min.map(down), max: self.max.map(|value| -down(-value)) }
    }

    #[inline]
    pub fn overlaps(&self, other: &Bounds<N>) -> bool {
        (0..N).all(|axis| self.min[axis] <= other.max[axis] && other.min[axis] <= self.max[axis])
    }

    #[inline]
    pub fn contains(&self, other: &Bounds<N>) -> bool {
        (0..N).all(|axis| self.min[axis] <= other.min[axis] && other.max[axis] <= self.max[axis])
    }

    #[inline]
    pub fn distance(&self, other: &Bounds<N>) -> f64 {
        let gap = |axis: usize| (self.min[axis] - other.max[axis]).max(other.min[axis] - self.max[axis]).max(0.0);
        (0..N).map(|axis| gap(axis).powi(2)).sum::<f64>().sqrt()
    }

    pub fn center(&self) -> [f64; N] {
        std::array::from_fn(|axis| (self.min[axis] + self.max[axis]) / 2.0)
    }
}
