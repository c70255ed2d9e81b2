//! The transaction metrics of a node.

use env::Counter;

pub(crate) struct Metrics {
    pub begins_delayed: Counter,
    pub commits_read_only: Counter,
    pub commits_one_range: Counter,
    pub commits_colocated: Counter,
    pub commits_one_round: Counter,
    pub commits_two_rounds: Counter,
    pub commits_ahead: Counter,
    pub commit_rounds: Counter,
    pub intents: Counter,
    pub writes_forwarded: Counter,
    pub validations: Counter,
    pub validations_failed: Counter,
    pub timestamps: Counter,
    pub rollbacks: Counter,
    pub outcomes_unknown: Counter,
    pub refreshes: Counter,
    pub refreshes_failed: Counter,
    pub statement_restarts: Counter,
    pub retries_pushed: Counter,
    pub retries_newer_version: Counter,
    pub serialization_failures: Counter,
    pub buffer_spills: Counter,
    pub route_corrections: Counter,
    pub route_retries: Counter,
}

impl Metrics {
    pub fn new(registry: &env::Metrics) -> Metrics {
        let counter = |name: &str, help: &str| registry.counter(&format!("txn_{name}"), help);
        let timestamps = counter("timestamps", "Timestamps that transactions fetched from the oracle");
        Metrics {
            begins_delayed: counter("begins_delayed", "Transactions whose start was delayed by load control"),
            commits_read_only: counter("commits_read_only", "Transactions that committed without a write"),
            commits_one_range: counter("commits_one_range", "Transactions that committed in one range"),
            commits_colocated: counter("commits_colocated", "Commits over several ranges of one node, without intents"),
            commits_one_round: counter("commits_one_round", "Multi-range commits that took one round trip"),
            commits_two_rounds: counter("commits_two_rounds", "Multi-range commits that took two round trips"),
            commits_ahead: counter("commits_ahead", "Commits whose new tables or indexes were written in advance"),
            commit_rounds: counter("commit_rounds", "Network round trips that commits waited for"),
            intents: counter("intents", "Intents that commits wrote, counted for each attempt"),
            writes_forwarded: counter(
                "writes_forwarded",
                "Autocommit writes that were forwarded to the leader of their rows",
            ),
            validations: counter("validations", "Speculative transactions that a proxy has validated and committed"),
            validations_failed: counter("validations_failed", "Speculative transactions that a proxy has declined"),
            timestamps,
            rollbacks: counter("rollbacks", "Transactions that were rolled back"),
            outcomes_unknown: counter("outcomes_unknown", "Commits with an ambiguous result"),
            refreshes: counter(
                "refreshes",
                "Read refreshes, which validate a transaction's reads at a later timestamp",
            ),
            refreshes_failed: counter("refreshes_failed", "Read refreshes that found a conflicting write"),
            statement_restarts: counter("statement_restarts", "Statements that restarted after a lock was granted"),
            retries_pushed: counter("retries_pushed", "Commit timestamps pushed by a read"),
            retries_newer_version: counter(
                "retries_newer_version",
                "Commit timestamps rejected because of a newer version",
            ),
            serialization_failures: counter("serialization_failures", "Commits that ended in 40001"),
            buffer_spills: counter(
                "buffer_spills",
                "Write buffers that were spilled because they exceeded their memory limit",
            ),
            route_corrections: counter(
                "route_corrections",
                "Stale entries of the range cache that a response corrected",
            ),
            route_retries: counter("route_retries", "Requests to ranges that were retried after a backoff"),
        }
    }
}
