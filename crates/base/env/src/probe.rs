//! Coverage marks: `probe!("recovered_a_staging_transaction")` says that a rare path was taken. Their names are
//! listed here, so that a night of simulation can list the paths it never reached, too.

use std::sync::atomic::{AtomicU64, Ordering};

/// Rare paths below SQL sessions, which simulations are to reach.
pub const PROBES: &[&str] = &[
    // consensus and the log
    "lease_voided",
    "lease_renewed",
    "pledge_withdrawn",
    "timestamps_relayed",
    "vote_refused_during_lease",
    "apply_postponed_by_write_stall",
    "applied_beside_raft",
    "raft_threads_overlapped",
    "campaigned",
    "campaign_delayed_by_lease",
    "transfer_to_unready_replica_refused",
    "elected",
    "leadership_lost_with_pending_proposals",
    "log_truncated_past_slow_follower",
    "log_truncated",
    "proposal_with_stale_epoch",
    "proposals_merged",
    "deferred_proposal_taken_along",
    "deferred_proposal_hurried",
    "deferred_proposal_went_alone",
    "settled_for_waiters",
    "proposed_when_no_longer_leading",
    "reads_confirmed_together",
    "restarted_with_a_vote",
    "stepped_down_on_a_stalled_disk",
    // replicas, splits, snapshots
    "message_buffered_until_split",
    "snapshot_requested_for_lost_state",
    "request_with_stale_epoch",
    "locks_moved_with_a_merge",
    "locks_moved_with_a_split",
    "durable_lock_split",
    "snapshot_chunk_resent",
    "replica_created_by_introduction",
    "replica_opened_with_intents",
    "snapshot_installed",
    "snapshot_needed_no_flush",
    "snapshot_reinstalled_after_crash",
    "large_range_has_one_row",
    "split_by_load",
    "split_by_size",
    "ranges_regrouped",
    "split_applied_by_a_follower",
    "split_with_intents",
    "merge_canceled",
    "merge_ended_by_another_node",
    "merged_with_intents",
    "ranges_merged",
    "interleaved_spans_split_off",
    "spans_moved_between_busy_ranges",
    "waited_for_new_leader",
    // members, sleep, disks
    "append_dropped_on_full_disk",
    "later_replica_waited_for_split",
    "leader_transfer_failed",
    "applied_during_write_stall",
    "node_found_slow",
    "range_fell_asleep",
    "replica_checksum_differed",
    "snapshot_subsumed_ranges",
    "snapshot_throttled",
    "election_after_sleep",
    "load_split_skipped_for_sequential_keys",
    "snapshot_declined_on_low_disk",
    "removal_learned_from_peer",
    "replica_replaced_by_introduction",
    // reads
    "follower_read_served",
    "follower_read_redirected",
    "read_reevaluated",
    "read_at_leaders_timestamp",
    "read_without_timestamp",
    "locked_at_leaders_timestamp",
    "forwarded_query_admitted",
    "forwarded_write_found_committed",
    "forwarded_write_fenced",
    "speculation_outdated",
    "forwarded_write_not_admitted",
    "stale_snapshot_reused",
    "reader_waited_for_in_flight_write",
    "reader_waited_for_intent",
    "read_past_a_prepared_transaction",
    "refresh_found_change",
    "refresh_met_writer",
    "locked_row_had_newer_version",
    "timestamp_cache_evicted",
    "read_the_intent_of_a_committed_transaction",
    "refreshed_from_recent_writes",
    // locks
    "lock_lost_before_commit",
    "queued_before_reading",
    "reread_after_lock_wait",
    "refresh_replaced_by_locks",
    "silent_gateway_lost_its_locks",
    "waiter_resolved_holders_intent",
    "writer_waited_for_lock",
    "deadlock_within_a_node",
    "orphaned_lock_released",
    "lock_met_in_flight_write",
    "locks_lost_with_leadership",
    "locks_transferred",
    "locks_of_a_dead_session_released",
    // commit and recovery
    "commit_kept_intents",
    "commit_aborted_by_another",
    "commit_outcome_read_from_record",
    "fenced_key_absent",
    "late_prewrite_superseded",
    "commit_pushed_by_read",
    "commit_pushed_by_undated_read",
    "record_committed_above_staging",
    "record_restaged",
    "reader_waited_for_reservation",
    "prewrite_batch_rerouted",
    "split_forced_two_rounds",
    "colocated_commit_refused",
    "aborted_an_expired_transaction",
    "intent_of_older_attempt_ignored",
    "intent_below_gc_threshold",
    "outcome_below_gc_threshold",
    "one_range_commit_was_fenced",
    "outcome_decided_in_the_background",
    "read_committed_waited_before_abort",
    "recovered_a_staging_transaction",
    "recovered_below_gc_threshold",
    "recovered_as_aborted",
    "recovered_as_committed",
    "lock_of_a_deleted_key_made_explicit",
    "repeated_one_range_commit",
    "repeated_prewrite",
    "run_resolved_by_name",
    "wait_die_aborted",
    // the oracle, the catalog, garbage
    "catalog_change_committed",
    "deposed_oracle_withheld_timestamps",
    "request_below_gc_threshold",
    "timestamps_unsettled_by_announcement",
    "timestamps_unsettled_by_intent",
    "oracle_window_exhausted",
    "records_collected",
    "oracle_moved",
    "request_relayed",
    "versions_collected",
    "unreachable_span_had_intents",
    "unreachable_span_cleared",
];

/// Rare paths that simulations need not reach: those of SQL sessions, large data and threads.
pub const PROBES_ELSEWHERE: &[&str] = &[
    "slice_moved",
    "slice_adopted_by_gateway",
    "applied_a_backlog_before_an_election",
    "one_range_commit_not_aborted",
    "in_flight_write_under_lost_lock",
    "advisory_lock_outlived_its_queue",
    "run_declined",
    "slow_leader_left_without_locks",
    "run_expanded",
    "run_ingested",
    "run_prewritten",
    "run_resolved",
    "read_a_committed_run",
    "request_shared",
    "link_read_again",
    "inherited_rows_copied",
    "rows_locked_together",
    "ended_the_locks_of_a_committed_transaction",
    "notification_dropped",
    "passed_over_an_undecided_transaction",
    "locked_during_bulk_write",
    "rows_ahead_of_a_failed_commit",
    "rows_were_rechecked",
    "sabotage_reached",
    "statement_restarted",
    "transaction_restarted",
    "statement_shuffled",
    "shuffle_task_repeated",
    "column_file_read",
    "column_file_recovered",
    "follower_scanned_blocks",
    "piece_ran_remotely",
    "remote_piece_repeated",
];

static HITS: [AtomicU64; PROBES.len()] = [const { AtomicU64::new(0) }; PROBES.len()];
static HITS_ELSEWHERE: [AtomicU64; PROBES_ELSEWHERE.len()] = [const { AtomicU64::new(0) }; PROBES_ELSEWHERE.len()];

/// Marks that this line was reached. A name that is not listed in `env/src/probe.rs` does not compile.
#[macro_export]
macro_rules! probe {
    ($name:literal) => {{
        const PLACE: $crate::ProbePlace = $crate::ProbePlace::of($name);
        PLACE.hit();
    }};
}

/// Where a probe is counted.
#[derive(Clone, Copy, Debug)]
pub enum ProbePlace {
    Simulated(usize),
    Elsewhere(usize),
}

impl ProbePlace {
    #[must_use]
    pub const fn of(name: &str) -> ProbePlace {
        if let Some(place) = place_of(PROBES, name) {
            return ProbePlace::Simulated(place);
        }
        match place_of(PROBES_ELSEWHERE, name) {
            Some(place) => ProbePlace::Elsewhere(place),
            None => panic!("a probe has to be listed in env/src/probe.rs"),
        }
    }

    pub fn hit(self) {
        let count = match self {
            ProbePlace::Simulated(place) => &HITS[place],
            ProbePlace::Elsewhere(place) => &HITS_ELSEWHERE[place],
        };
        count.fetch_add(1, Ordering::Relaxed);
    }
}

/// The index of a name in a list, at compile time.
pub(crate) const fn place_of(names: &[&str], name: &str) -> Option<usize> {
    let mut place = 0;
    while place < names.len() {
        if are_equal(names[place].as_bytes(), name.as_bytes()) {
            return Some(place);
        }
        place += 1;
    }
    None
}

const fn are_equal(a: &[u8], b: &[u8]) -> bool {
    if a.len() != b.len() {
        return false;
    }
    let mut at = 0;
    while at < a.len() {
        if a[at] != b[at] {
            return false;
        }
        at += 1;
    }
    true
}

/// The hit count of every probe in [`PROBES`] in this process, including zeros.
pub fn probe_hits() -> Vec<(&'static str, u64)> {
    PROBES.iter().zip(&HITS).map(|(name, count)| (*name, count.load(Ordering::Relaxed))).collect()
}

/// How often the code of the active mutation was reached in this process ([`crate::sabotage`]).
pub fn sabotage_reached() -> u64 {
    let place = PROBES_ELSEWHERE.iter().position(|name| *name == "sabotage_reached");
    place.map_or(0, |place| HITS_ELSEWHERE[place].load(Ordering::Relaxed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_is_listed_twice() {
        let mut all: Vec<&str> = PROBES.iter().chain(PROBES_ELSEWHERE).copied().collect();
        all.sort_unstable();
        let before = all.len();
        all.dedup();
        assert_eq!(all.len(), before);
    }

    #[test]
    fn a_probe_is_counted_under_its_name() {
        let count = || probe_hits().into_iter().find(|(name, _)| *name == "campaigned").map(|(_, count)| count);
        let before = count();
        crate::probe!("campaigned");
        assert!(count() > before);
    }
}
