//! The oracle's physical time, which follows the cluster's time of day.

use env::Mono;
use keyspace::Timestamp;

/// A new leader goes at most this far beyond the persisted bound. Within a term, a clock that is further ahead is ignored.
const FORWARD_MS_MAX: u64 = 366 * 24 * 3600 * 1000;

/// The year 3000: leaves twelve centuries of 46 bits.
const LAST_MS: u64 = 32_503_680_000_000;

/// Milliseconds that never decrease. If they are ahead of the wall clock, they advance at half speed until it catches up.
/// They must keep advancing, because garbage collection depends on them.
#[derive(Clone, Copy, Debug)]
pub struct PhysicalHint {
    ms: u64,
    at: Mono,
}

impl PhysicalHint {
    /// `persisted_ms` is 0 in a new cluster, which starts from the wall clock.
    pub fn after(persisted_ms: u64, wall_ms: u64, now: Mono) -> PhysicalHint {
        let ceiling = if persisted_ms == 0 { LAST_MS } else { persisted_ms + FORWARD_MS_MAX };
        PhysicalHint { ms: wall_ms.clamp(persisted_ms, ceiling.max(persisted_ms)), at: now }
    }

    pub fn ms(self) -> u64 {
        self.ms
    }

    /// Like [`PhysicalHint::advance`], but exact to the microsecond while it follows the wall clock.
    pub fn timestamp(&mut self, wall_micros: u64, now: Mono) -> Timestamp {
        match self.advance(wall_micros / 1000, now) {
            ms if ms == wall_micros / 1000 => Timestamp::from_unix_micros(wall_micros),
            ms => Timestamp::new(ms, 0),
        }
    }

    pub fn advance(&mut self, wall_ms: u64, now: Mono) -> u64 {
        let elapsed_ms = u64::try_from(now.since(self.at).as_millis()).unwrap_or(u64::MAX);
        let steady = self.ms.saturating_add(elapsed_ms);
        let wanted = if wall_ms.saturating_sub(steady) > FORWARD_MS_MAX { steady } else { wall_ms };
        let slowest = self.ms.saturating_add(elapsed_ms / 2).min(LAST_MS.max(self.ms));
        let ms = wanted.min(LAST_MS).max(slowest);
        // Too much of a shorter interval would be lost to rounding.
        if elapsed_ms >= 8 {
            *self = PhysicalHint { ms, at: now };
        }
        ms
    }
}
