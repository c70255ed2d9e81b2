//! Clients work in bursts, because concurrency on the same keys finds bugs and total work costs time. All clients are
//! active around the start and the end of each fault, and periodically in between. In seeds with little progress they
//! never pause.

use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use tokio::sync::Notify;

use crate::World;
use crate::workload::Shift;
use crate::world::spawn;

/// Cheap to clone.
#[derive(Clone)]
pub struct Rhythm {
    inner: Arc<Inner>,
}

struct Inner {
    world: World,
    shift: Shift,
    /// No client pauses before this time.
    until: Mutex<Duration>,
    awake: Notify,
}

/// Milliseconds of a burst, and between two.
const BURST_MS: (u64, u64) = (50, 400);
const REST_MS: (u64, u64) = (300, 4_000);

impl Rhythm {
    pub fn new(world: &World, shift: &Shift) -> Rhythm {
        let (until, awake) = (Mutex::default(), Notify::new());
        Rhythm { inner: Arc::new(Inner { world: world.clone(), shift: shift.clone(), until, awake }) }
    }

    /// Starts and pauses the clients until the run ends.
    pub fn start(&self) {
        let Rhythm { inner } = self.clone();
        let mut random = inner.world.split_random();
        spawn(async move {
            while !inner.shift.is_over() {
                inner.burst(Duration::from_millis(random.between(BURST_MS.0, BURST_MS.1)));
                inner.shift.go_on();
                while let Some(left) = inner.left() {
                    inner.world.sleep(left).await;
                }
                inner.shift.rest();
                let rest = inner.world.sleep(Duration::from_millis(random.between(REST_MS.0, REST_MS.1)));
                tokio::select! {
                    biased;
                    () = inner.awake.notified() => {}
                    () = rest => {}
                }
            }
        });
    }

    /// Suspends the clients' pauses for this long.
    pub fn start_burst(&self, at_least: Duration) {
        self.inner.burst(at_least);
        self.inner.awake.notify_one();
    }
}

impl Inner {
    /// The rest of the burst.
    fn left(&self) -> Option<Duration> {
        self.until.lock().checked_sub(self.world.elapsed()).filter(|left| !left.is_zero())
    }

    fn burst(&self, at_least: Duration) {
        let mut until = self.until.lock();
        *until = (*until).max(self.world.elapsed() + at_least);
    }
}
