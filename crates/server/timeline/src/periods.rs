//! A node's statements, minute by minute.

use gateway::Server;
use monitor::proto::{Period, Window};

use super::history::{History, MINUTE_MS, Sample};

impl Sample for Period {
    fn start_ms(&self) -> u64 {
        self.start_ms
    }

    fn end_ms(&self) -> u64 {
        self.end_ms
    }

    fn absorb(&mut self, later: &Period) {
        self.end_ms = later.end_ms;
        self.add(later.clone());
    }

    fn step_ms(age_ms: u64) -> u64 {
        if age_ms <= 60 * MINUTE_MS { MINUTE_MS } else { 15 * MINUTE_MS }
    }
}

pub struct Periods {
    pub closed: History<Period>,
    open: Period,
}

impl Periods {
    pub fn new(stored: Vec<Period>, now_ms: u64) -> Periods {
        let mut closed = History::<Period>::default();
        closed.extend(stored);
        Periods { closed, open: Period { start_ms: now_ms, ..Period::default() } }
    }

    /// Ends the open period, and begins the next.
    pub fn close(&mut self, sql: &Server, now_ms: u64) {
        let start_ms = self.open.start_ms;
        // After a small step back of the wall clock the period stays open. A large one replaces the history since then.
        if now_ms <= start_ms && start_ms < now_ms + MINUTE_MS {
            return;
        }
        let mut period = std::mem::replace(&mut self.open, Period { start_ms: now_ms, ..Period::default() });
        period.add(sql.monitor.take_period());
        (period.start_ms, period.end_ms) = (start_ms.min(now_ms.saturating_sub(1)), now_ms);
        self.closed.extend(vec![period]);
    }

    /// The sum of the periods that overlap `window`, with the slow executions that ended within it.
    pub fn sum(&mut self, sql: &Server, window: Window) -> Period {
        self.open.add(sql.monitor.take_period());
        let mut sum = Period { start_ms: window.from_ms, end_ms: window.to_ms, ..Period::default() };
        let periods = self.closed.after(window.from_ms).iter().chain([&self.open]);
        for mut period in periods.filter(|period| period.start_ms < window.to_ms).cloned() {
            period.slow.retain(|execution| (window.from_ms..=window.to_ms).contains(&execution.ended_ms));
            sum.add(period);
        }
        sum
    }
}
