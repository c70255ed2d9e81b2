//! How far the oracle's bound runs ahead of the clock.
//!
//! A new leader may have to wait for its clock to reach the bound, which favours a short window. But the bound is extended when half
//! of the window is left, and requests wait if that commit takes longer than the other half. So the window follows the time of a commit.

use std::time::Duration;

use keyspace::Timestamp;

/// The window is this many times as long as a commit takes, if its limits permit.
const COMMITS: u32 = 4;
/// The ratio of the longest window to the shortest.
const RANGE: u32 = 3;

#[derive(Debug)]
pub struct Window {
    length: Duration,
    length_max: Duration,
    is_outrun: bool,
}

impl Window {
    pub fn new(length_max: Duration) -> Window {
        Window { length: length_max / RANGE, length_max, is_outrun: false }
    }

    pub fn reset(&mut self) {
        *self = Window::new(self.length_max);
    }

    /// In timestamps.
    pub fn length(&self) -> u64 {
        u64::try_from(self.length.as_millis()).expect("a window is a few seconds").max(1) << Timestamp::COUNTER_BITS
    }

    /// The timestamp at which `bound` is extended.
    pub fn extension_point(&self, bound: u64) -> u64 {
        bound.saturating_sub(self.length() / 2)
    }

    /// True while commits take longer than the longest window, so that the clock has passed every bound when it is persisted.
    /// Timestamps then stay behind the clock, because none could be issued otherwise.
    pub fn is_outrun(&self) -> bool {
        self.is_outrun
    }

    /// Adapts to a commit that `took` this long. The window grows at once, and shrinks by an eighth at a time.
    pub fn fit(&mut self, took: Duration) {
        self.is_outrun = self.length == self.length_max && took >= self.length;
        self.length = (took * COMMITS).max(self.length * 7 / 8).clamp(self.length_max / RANGE, self.length_max);
    }
}
