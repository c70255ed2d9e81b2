//! All integration tests of this crate in one binary: each would link everything below it once more.
//! The test `architecture` checks that every file is listed here.
#![expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "a test is its own host")]

mod allocations;
mod branch_backups;
mod branch_lifecycle;
mod branches;
mod catalog_cache;
mod catalog_changes;
mod catalog_upgrade;
mod change_feeds;
mod clearing;
mod clock_steps;
mod cluster;
mod colocation;
mod column_cache;
mod commit_footprints;
mod compiled_writes;
mod formation;
mod forwarded_inserts;
mod forwarding;
mod fuzz_targets;
mod global_tables;
mod healing;
mod health;
#[path = "../../../kv/ranges/tests/cluster/host.rs"]
#[expect(dead_code, reason = "these tests do not crash nodes")]
mod host;
mod incremental_views;
mod index_advice;
mod large_values;
mod load;
mod local_calls;
#[cfg(debug_assertions)]
mod local_cluster;
mod lock_counts;
mod lost_locks;
mod on_disk;
mod online_rewrites;
mod paused_machine;
mod piped_client;
mod pipelines;
mod prepared_transactions;
mod privileges;
mod processes;
mod quiet_slots;
mod region_loss;
mod regions;
mod replaced_directories;
mod reruns;
mod residency;
mod resource_groups;
mod retention;
mod round_trips;
mod scaling;
mod sharding_advice;
mod shared_requests;
mod shuffles;
mod slices;
mod slots;
mod span_sets;
mod split_at;
mod sql_client;
mod table_locks;
mod timeouts;
mod validated_commits;
mod vector_indexes;
mod version_hold;
mod view_fuzzer;
