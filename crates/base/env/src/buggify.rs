//! Making the rare common, in simulations only:
//!
//! * `buggify!(env, "name", 0.01)`: takes a rare but legal branch on purpose. The simulator enables each point in some
//!   seeds. In production it is `false`.
//! * `hesitate!(env, "name", 0.01)`: injects a delay in the same way. It is usually short, and sometimes lasts seconds.
//! * `moment!(env, "name")`: marks an instant at which a crash, pause or partition would be most harmful. The simulator
//!   may inject one there.
//!
//! All names are listed here, so that the simulator can choose among them and report those never reached.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::probe::place_of;

pub const BUGGIFIED: &[&str] = &[
    "locks_are_lost",
    "fast_path_declined",
    "reads_from_disk",
    "short_scan_reads_ahead",
    "column_file_is_damaged",
    "flush_is_due",
    "merge_ends_early",
    "few_keys_are_many",
    "writes_are_stalled",
    "campaigns_early",
    "few_nodes_use_relays",
    "raft_thread_preempted",
    "proposals_are_not_merged",
    "sync_is_expected_to_be_quick",
    "messages_leave_with_the_next_turn",
    "hesitated_before_registering",
    "hesitated_before_proposing",
    "hesitated_before_resolving",
    "hesitated_before_deferring",
    "hesitated_before_subsuming",
    "hesitated_before_responding",
    "hesitated_before_the_decision",
    "hesitated_before_lease_check",
    "hesitated_before_the_low_water_mark",
    "hesitated_before_the_record",
    "hesitated_before_oracle_confirmation",
    "hesitated_in_recovery",
    "hesitated_in_refresh",
    "hesitated_with_a_snapshot",
    "commit_takes_two_rounds",
    "commit_is_not_colocated",
    "txn_heartbeat_skipped",
    "txn_expires_before_its_decision",
    "deferred_command_lingers",
    "one_key_fills_a_request",
    "commit_index_withheld",
];

pub const MOMENTS: &[&str] = &[
    "acknowledged",
    "elected",
    "frozen",
    "intents_resolved",
    "timestamps_taken",
    "prewrites_take_long",
    "proposed",
    "read_and_not_confirmed",
    "record_committed",
    "recovering",
    "snapshot_accepted",
    "some_prewrites_done",
    "split_applied",
    "merge_applied",
    "staged",
    "synced",
    "voted",
];

static TAKEN: [AtomicU64; BUGGIFIED.len()] = [const { AtomicU64::new(0) }; BUGGIFIED.len()];
static PASSED: [AtomicU64; MOMENTS.len()] = [const { AtomicU64::new(0) }; MOMENTS.len()];

/// True if the rare branch is taken now. Always `false` outside simulations.
#[macro_export]
macro_rules! buggify {
    ($env:expr, $name:literal, $probability:expr) => {{
        const PLACE: $crate::BuggifyPlace = $crate::BuggifyPlace::of($name);
        PLACE.taken($env, $probability)
    }};
}

/// Occasionally sleeps, in simulations only.
#[macro_export]
macro_rules! hesitate {
    ($env:expr, $name:literal, $probability:expr) => {
        if $crate::buggify!($env, $name, $probability) {
            $env.hesitate().await;
        }
    };
}

/// Marks an instant at which a simulation may inject a fault.
#[macro_export]
macro_rules! moment {
    ($env:expr, $name:literal) => {{
        const PLACE: $crate::MomentPlace = $crate::MomentPlace::of($name);
        PLACE.passed($env);
    }};
}

#[derive(Clone, Copy, Debug)]
pub struct BuggifyPlace(usize);

impl BuggifyPlace {
    #[must_use]
    pub const fn of(name: &str) -> BuggifyPlace {
        match place_of(BUGGIFIED, name) {
            Some(place) => BuggifyPlace(place),
            None => panic!("a buggify point has to be listed in env/src/buggify.rs"),
        }
    }

    #[must_use]
    #[inline]
    pub fn taken(self, env: &crate::Env, probability: f64) -> bool {
        let taken = env.0.injects_faults && env.0.host.buggify(BUGGIFIED[self.0], probability);
        if taken {
            TAKEN[self.0].fetch_add(1, Ordering::Relaxed);
        }
        taken
    }
}

#[derive(Clone, Copy, Debug)]
pub struct MomentPlace(usize);

impl MomentPlace {
    #[must_use]
    pub const fn of(name: &str) -> MomentPlace {
        match place_of(MOMENTS, name) {
            Some(place) => MomentPlace(place),
            None => panic!("a moment has to be listed in env/src/buggify.rs"),
        }
    }

    #[inline]
    pub fn passed(self, env: &crate::Env) {
        if env.0.injects_faults && env.0.host.moment(MOMENTS[self.0]) {
            PASSED[self.0].fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// How often each `buggify!` point has taken its rare branch in this process.
pub fn buggified() -> Vec<(&'static str, u64)> {
    BUGGIFIED.iter().zip(&TAKEN).map(|(name, count)| (*name, count.load(Ordering::Relaxed))).collect()
}

/// How often the simulator has injected a fault at each moment in this process.
pub fn moments_struck() -> Vec<(&'static str, u64)> {
    MOMENTS.iter().zip(&PASSED).map(|(name, count)| (*name, count.load(Ordering::Relaxed))).collect()
}
