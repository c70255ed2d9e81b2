//! RocksDB's settings.

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType, DBRecoveryMode,
    DEFAULT_COLUMN_FAMILY_NAME, InfoLogger, LogLevel, Options, SliceTransform,
};

use crate::log::LogOptions;
use crate::{Family, SUFFIX_LEN, machine};

/// How much memory and how many threads the engine may take. The defaults fit a laptop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RocksOptions {
    /// The size of the block cache, which includes filters and indexes.
    pub cache_bytes: usize,
    /// The total size of the memtables of all families.
    pub memtable_bytes: usize,
    /// Threads for flushes and compactions.
    pub background_jobs: i32,
}

impl RocksOptions {
    /// Scales the memtables with the cache size, and the threads with the machine's cores.
    pub fn with_cache(cache_bytes: usize) -> RocksOptions {
        RocksOptions {
            cache_bytes,
            memtable_bytes: (cache_bytes / 3 * 2).clamp(4 << 20, 1 << 30),
            background_jobs: (machine::cores() / 2).clamp(3, 16) as i32,
        }
    }
}

impl Default for RocksOptions {
    fn default() -> RocksOptions {
        RocksOptions { cache_bytes: 256 << 20, memtable_bytes: 64 << 20, background_jobs: 3 }
    }
}

pub const LOG_OPTIONS: LogOptions = LogOptions { segment_bytes: 16 << 20, padding_bytes: 256 << 10 };

/// How far the background work of one family lags.
pub struct Backlog {
    /// Full memtables that wait for a flush.
    pub memtables: u64,
    pub level0_files: u64,
    pub compaction_bytes: u64,
}

/// The backlog at which large writes are delayed.
pub const BEHIND: Backlog = Backlog { memtables: 2, level0_files: 12, compaction_bytes: 32 << 30 };
/// The backlog at which all writes are postponed. RocksDB's own write stalls are disabled, because they would block the
/// thread that sends heartbeats.
pub const STALLED: Backlog = Backlog { memtables: 5, level0_files: 36, compaction_bytes: 256 << 30 };

/// The files at which RocksDB compacts level 0 by default.
const LEVEL0_FILES: u64 = 4;

/// The size of one file. A smaller level is compacted as a whole, and scattered keys then rewrite all of the next level too often.
const BASE_LEVEL_BYTES_MIN: u64 = 64 << 20;

/// The levels above the last have a tenth of the data and most of the rewrites, so LZ4 searches their blocks less thoroughly.
/// RocksDB takes the acceleration as a negative compression level.
const UPPER_LEVELS_ACCELERATION: i32 = 8;

/// Intents of at least this size go to blob files, which compaction does not copy.
const BLOB_BYTES_MIN: u64 = 32 << 10;

/// The Bloom filters of larger memtables are sized as for this one, which is enough for five million keys. Even an empty
/// memtable has its whole filter, and each flush allocates and clears new ones.
const FILTERED_BYTES_MAX: usize = 128 << 20;

pub const fn family_name(family: Family) -> &'static str {
    match family {
        Family::Data => "data",
        Family::Intents => "intents",
        Family::Txns => "txns",
        Family::Local => "local",
    }
}

pub fn database_options(options: &RocksOptions) -> Options {
    let mut db = Options::default();
    db.create_if_missing(true);
    db.create_missing_column_families(true);
    db.set_atomic_flush(true);
    db.set_manual_wal_flush(false);
    db.set_recycle_log_file_num(0);
    // Only a store of format 1 has a WAL. It is replayed up to the first record that is damaged, and
    // `upgrade/synced.rs` knows whether that had been synced.
    db.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    db.set_track_and_verify_wals_in_manifest(true);
    db.set_paranoid_checks(true);
    db.set_db_write_buffer_size(options.memtable_bytes);
    // The log family's memtable holds what the log file holds, so this is reached only when many small
    // log files pile up.
    db.set_max_total_wal_size((options.memtable_bytes as u64 * 2).max(64 << 20));
    db.set_max_background_jobs(options.background_jobs);
    db.set_bytes_per_sync(1 << 20);
    // RocksDB gets half of the file descriptors, and connections the rest.
    db.set_max_open_files(machine::open_files_limit().map_or(1000, |limit| (limit / 2).clamp(100, 1 << 16) as i32));
    // Periodic tasks are off, so that an idle node does no work.
    db.set_stats_dump_period_sec(0);
    db.set_stats_persist_period_sec(0);
    db.set_skip_stats_update_on_db_open(true);
    db.set_info_logger(InfoLogger::new_callback_logger(LogLevel::Warn, forward_log));
    db
}

pub fn family_descriptors(options: &RocksOptions) -> Vec<ColumnFamilyDescriptor> {
    let cache = Cache::new_hyper_clock_cache(options.cache_bytes, 0);
    let describe = |family| {
        let mut cf = family_options(family, options, &cache);
        if matches!(family, Family::Data | Family::Intents) {
            // The space of a dropped table or of resolved intents is freed only when compaction reaches it. In a span
            // without writes, no compaction would run otherwise.
            cf.add_compact_on_deletion_collector_factory(DELETIONS_WINDOW, DELETIONS_IN_WINDOW, 0.0);
        }
        ColumnFamilyDescriptor::new(family_name(family), cf)
    };
    let mut families = Vec::from(Family::ALL.map(describe));
    // The default family has one small entry, which says how much of the log the other families include.
    let mut default = common_options(options);
    default.set_arena_block_size(16 << 10);
    families.push(ColumnFamilyDescriptor::new(DEFAULT_COLUMN_FAMILY_NAME, default));
    families
}

/// The options with which a file of [`Family::Data`] is written outside the database.
pub fn data_file_options() -> Options {
    family_options(Family::Data, &RocksOptions::default(), &Cache::new_lru_cache(0))
}

/// The options of all families. They are flushed together, so none may have a smaller memtable than the others.
fn common_options(options: &RocksOptions) -> Options {
    const NEVER: i32 = 1 << 20;
    let mut cf = Options::default();
    cf.set_write_buffer_size(options.memtable_bytes);
    cf.set_max_write_buffer_number(NEVER);
    cf.set_level_zero_slowdown_writes_trigger(NEVER);
    cf.set_level_zero_stop_writes_trigger(NEVER);
    cf.set_soft_pending_compaction_bytes_limit(usize::MAX / 2);
    cf.set_hard_pending_compaction_bytes_limit(usize::MAX / 2);
    cf
}

fn family_options(family: Family, options: &RocksOptions, cache: &Cache) -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_block_size(8 << 10);
    table.set_bloom_filter(10.0, false);
    table.set_cache_index_and_filter_blocks(true);
    table.set_cache_index_and_filter_blocks_with_high_priority(true);
    // Partitioned, because a whole file's filter is a megabyte, which would be read and verified again after each
    // eviction.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_metadata_block_size(8 << 10);
    // A key that is longer than a block has an index partition to itself, so even the top level has an entry for each of its
    // versions. The entries therefore share their prefixes, and none is pinned, which would override the cache's capacity.
    table.set_index_block_restart_interval(16);
    table.set_pin_top_level_index_and_filter(false);
    table.set_pin_l0_filter_and_index_blocks_in_cache(false);
    table.set_whole_key_filtering(family != Family::Data);

    let mut cf = common_options(options).get_options_from_string(COUNT_INDEX_SIZE).expect("RocksDB knows the option");
    if family == Family::Data {
        cf = cf.get_options_from_string(DELAY_BOTTOMMOST_REWRITES).expect("RocksDB knows the option");
    }
    cf.set_level_compaction_dynamic_level_bytes(true);
    // Each compaction of level 0 rewrites the whole base level, so the two should be about equally large.
    cf.set_max_bytes_for_level_base(BASE_LEVEL_BYTES_MIN.max(LEVEL0_FILES * options.memtable_bytes as u64));
    cf.set_compression_type(DBCompressionType::Lz4);
    let filtered = (FILTERED_BYTES_MAX as f64 / options.memtable_bytes as f64).min(1.0);
    match family {
        Family::Data => {
            let key_of_version = SliceTransform::create("cairn.key_of_version", without_suffix, Some(has_suffix));
            cf.set_prefix_extractor(key_of_version);
            cf.set_memtable_prefix_bloom_ratio(0.05 * filtered);
            cf.set_compression_options(0, -UPPER_LEVELS_ACCELERATION, 0, 0);
            cf.set_bottommost_compression_type(DBCompressionType::Lz4);
            cf.set_bottommost_compression_options(0, -1, 0, 0, true);
        }
        Family::Intents | Family::Txns => {
            cf.set_memtable_whole_key_filtering(true);
            cf.set_memtable_prefix_bloom_ratio(0.02 * filtered);
        }
        Family::Local => {}
    }
    if family == Family::Intents {
        // The intent of a run has megabytes, and is read once.
        cf.set_enable_blob_files(true);
        cf.set_min_blob_size(BLOB_BYTES_MIN);
        cf.set_blob_compression_type(DBCompressionType::Lz4);
        // The deletions of resolved runs are too few to cause the compaction that frees their blobs.
        cf.set_level_zero_file_num_compaction_trigger(1);
    }
    cf.set_block_based_table_factory(&table);
    cf
}

/// A compaction keeps the index of its output in memory, and a reader loads the whole top level. Long keys can compress so well
/// that a file of the target size would have gigabytes of index. With this, the uncompressed index counts towards that size.
const COUNT_INDEX_SIZE: &str = "target_file_size_is_upper_bound=true";

/// RocksDB rewrites each file of the last level whose entries have sequence numbers, as those of an ingested file do. That
/// would repeat every load, and frees little, because no version is overwritten. The delay is in seconds. After it, only
/// the files that `small_files.rs` has not joined are left to rewrite.
const DELAY_BOTTOMMOST_REWRITES: &str = "bottommost_file_compaction_delay=86400";

/// A file with too many deletions among this many consecutive entries is compacted soon. Frequently updated rows have
/// fewer, since each new version is an entry too.
const DELETIONS_WINDOW: usize = 4096;
const DELETIONS_IN_WINDOW: usize = 3072;

fn without_suffix(key: &[u8]) -> &[u8] {
    &key[..key.len() - SUFFIX_LEN]
}

fn has_suffix(key: &[u8]) -> bool {
    key.len() >= SUFFIX_LEN
}

fn forward_log(level: LogLevel, message: &str) {
    let message = message.trim_end();
    match level {
        LogLevel::Error | LogLevel::Fatal => tracing::error!(target: "rocksdb", "{message}"),
        // Every ingested file causes these warnings.
        LogLevel::Warn if message.contains("Tail prefetch size") || message.contains("without unique ID") => {}
        // With `COUNT_INDEX_SIZE`, every file that a compaction writes causes this warning.
        LogLevel::Warn if message.contains("Estimated tail size") => {}
        LogLevel::Warn => tracing::warn!(target: "rocksdb", "{message}"),
        // At each start RocksDB prints hundreds of lines of options, whatever the log level.
        LogLevel::Info | LogLevel::Debug | LogLevel::Header => tracing::debug!(target: "rocksdb", "{message}"),
    }
}

#[cfg(test)]
mod tests {
    use crate::rocks::{RocksEngine, RocksOptions, StoreDirectory};
    use crate::{Family, Identity, Stats};

    #[test]
    fn the_empty_memtables_of_a_large_machine_are_small() {
        let folder = tempfile::tempdir().unwrap();
        let mut directory = StoreDirectory::open(folder.path()).unwrap();
        directory.set_identity(Identity { token: 1, member: None }).unwrap();
        let engine = RocksEngine::open(directory, &RocksOptions::with_cache(2 << 30)).unwrap();
        let bytes = Family::ALL.map(|family| engine.property(family, "rocksdb.cur-size-all-mem-tables").unwrap());
        assert!(bytes.iter().sum::<u64>() < 16 << 20, "{bytes:?}");
    }
}
