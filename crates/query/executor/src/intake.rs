//! How many input rows an operator takes at a time, if each costs a read and the consumer may stop early.
//!
//! The operator takes as many as should meet the demand, judging by the rows that the earlier ones have produced. That is enough
//! for a consumer whose demand shrinks, as that of a LIMIT does. One whose demand stays high discards rows, or fetches a few at a
//! time. The intake then doubles, so that the requests grow only with the logarithm of the rows.

/// A sample of a few rows says little, so it justifies taking at most so many times as many.
const GROWTH_MAX: usize = 3;

/// An estimate is raised by this fraction, since a few surplus rows cost less than a further request.
const MARGIN_DIVISOR: usize = 4;

#[derive(Default)]
pub struct Intake {
    /// The rows so far.
    taken: usize,
    produced: usize,
    last_demand: usize,
}

impl Intake {
    /// The rows to take for a consumer that needs `demand` more. `fan_out` is the estimate of the output rows for each.
    pub fn next_size(&mut self, demand: usize, fan_out: f64) -> usize {
        let last_demand = std::mem::replace(&mut self.last_demand, demand);
        let with_margin = |rows: usize| rows.saturating_add(rows / MARGIN_DIVISOR + 1);
        if demand == usize::MAX {
            return demand;
        }
        if self.taken == 0 {
            return with_margin((demand as f64 / fan_out.max(1.0)) as usize).min(demand);
        }
        let needed = with_margin(demand.saturating_mul(self.taken).div_ceil(self.produced.max(1)));
        let least = if demand <= last_demand / 2 { 1 } else { self.taken };
        needed.clamp(least, demand.max(self.taken * GROWTH_MAX))
    }

    pub fn count_taken(&mut self, rows: usize) {
        self.taken += rows;
    }

    pub fn count_produced(&mut self, rows: usize) {
        self.produced += rows;
    }
}
