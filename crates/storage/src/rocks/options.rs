//! RocksDB's settings.

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType, DBRecoveryMode,
    DEFAULT_COLUMN_FAMILY_NAME, InfoLogger, LogLevel, Options, SliceTransform,
};

use crate::{Family, SUFFIX_LEN};

/// How much memory and how many threads the engine may take. The defaults fit a laptop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RocksOptions {
    /// Blocks of files kept in memory, their filters and indexes included.
    pub cache_bytes: usize,
    /// Writes kept in memory, over all families, before they are flushed to files.
    pub memtable_bytes: usize,
    /// Threads for flushes and compactions.
    pub background_jobs: i32,
}

impl RocksOptions {
    /// Scales the memtables with the cache size.
    pub fn with_cache(cache_bytes: usize) -> RocksOptions {
        let defaults = RocksOptions::default();
        RocksOptions {
            cache_bytes,
            memtable_bytes: (cache_bytes / 3).clamp(4 << 20, defaults.memtable_bytes),
            ..defaults
        }
    }
}

impl Default for RocksOptions {
    fn default() -> RocksOptions {
        RocksOptions { cache_bytes: 256 << 20, memtable_bytes: 64 << 20, background_jobs: 3 }
    }
}

/// The counts of full memtables and of level-0 files at which large writes are delayed. RocksDB itself slows all
/// writers at one less than [`MEMTABLES_MAX`] and at 20 files.
pub const BEHIND_MEMTABLES: u64 = 2;
pub const BEHIND_FILES: u64 = 12;

/// The same for all families: they are flushed together, and the first that has too many stops all writes.
const MEMTABLES_MAX: i32 = 6;

/// Log entries of at least this size go to blob files, which compaction does not copy.
const BLOB_BYTES_MIN: u64 = 32 << 10;

pub const fn family_name(family: Family) -> &'static str {
    match family {
        Family::Data => "data",
        Family::Intents => "intents",
        Family::Txns => "txns",
        Family::Local => "local",
        Family::Log => "log",
    }
}

pub fn database_options(options: &RocksOptions) -> Options {
    let mut db = Options::default();
    db.create_if_missing(true);
    db.create_missing_column_families(true);
    db.set_atomic_flush(true);
    db.set_manual_wal_flush(false);
    db.set_recycle_log_file_num(0);
    // Up to the first record that is not whole; `synced.rs` knows whether it had been synced.
    db.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    db.set_track_and_verify_wals_in_manifest(true);
    db.set_paranoid_checks(true);
    db.set_db_write_buffer_size(options.memtable_bytes);
    // The log family's memtable holds what the log file holds, so this is reached only when many small
    // log files pile up.
    db.set_max_total_wal_size((options.memtable_bytes as u64 * 2).max(64 << 20));
    db.set_max_background_jobs(options.background_jobs);
    db.set_bytes_per_sync(1 << 20);
    db.set_max_open_files(1000);
    // No timers: an idle node shall be idle.
    db.set_stats_dump_period_sec(0);
    db.set_stats_persist_period_sec(0);
    db.set_skip_stats_update_on_db_open(true);
    db.set_info_logger(InfoLogger::new_callback_logger(LogLevel::Warn, forward_log));
    db
}

pub fn family_descriptors(options: &RocksOptions) -> Vec<ColumnFamilyDescriptor> {
    let cache = Cache::new_hyper_clock_cache(options.cache_bytes, 0);
    let describe = |family| ColumnFamilyDescriptor::new(family_name(family), family_options(family, options, &cache));
    let numbers = ColumnFamilyDescriptor::new(DEFAULT_COLUMN_FAMILY_NAME, options_for_numbers(options));
    Family::ALL.into_iter().map(describe).chain([numbers]).collect()
}

/// The default family has one small entry, which changes with every logged batch (`synced.rs`).
fn options_for_numbers(options: &RocksOptions) -> Options {
    let mut cf = Options::default();
    // If it were full earlier than the others, all of them would be flushed.
    cf.set_write_buffer_size(options.memtable_bytes);
    cf.set_max_write_buffer_number(MEMTABLES_MAX);
    cf.set_arena_block_size(16 << 10);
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
    table.set_pin_top_level_index_and_filter(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    table.set_whole_key_filtering(family != Family::Data);

    let mut cf = Options::default();
    cf.set_write_buffer_size(options.memtable_bytes);
    cf.set_max_write_buffer_number(MEMTABLES_MAX);
    cf.set_level_compaction_dynamic_level_bytes(true);
    cf.set_compression_type(match family {
        Family::Log | Family::Intents => DBCompressionType::None, // written once, gone soon
        _ => DBCompressionType::Lz4,
    });
    match family {
        Family::Data => {
            let key_of_version = SliceTransform::create("cairn.key_of_version", without_suffix, Some(has_suffix));
            cf.set_prefix_extractor(key_of_version);
            cf.set_memtable_prefix_bloom_ratio(0.05);
        }
        Family::Intents | Family::Txns => {
            cf.set_memtable_whole_key_filtering(true);
            cf.set_memtable_prefix_bloom_ratio(0.02);
        }
        Family::Log => {
            cf.set_enable_blob_files(true);
            cf.set_min_blob_size(BLOB_BYTES_MIN);
        }
        Family::Local => {}
    }
    if matches!(family, Family::Data | Family::Intents) {
        // The space of a dropped table or of resolved intents is freed only when compaction reaches it. In a span
        // without writes, no compaction would run otherwise.
        cf.add_compact_on_deletion_collector_factory(DELETIONS_WINDOW, DELETIONS_IN_WINDOW, 0.0);
    }
    cf.set_block_based_table_factory(&table);
    cf
}

/// A file with this many deletions among so many entries in a row is compacted soon. Rows that are updated again and again
/// have fewer: each new version is an entry, too.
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
        LogLevel::Warn => tracing::warn!(target: "rocksdb", "{message}"),
        // At each start RocksDB prints hundreds of lines of options, whatever the log level.
        LogLevel::Info | LogLevel::Debug | LogLevel::Header => tracing::debug!(target: "rocksdb", "{message}"),
    }
}
