//! The cluster version, which says what formats and messages the nodes may use.
//!
//! It is stored in the system range. Each build supports a range of versions ([`VERSIONS`]). The leader of the system range
//! raises the cluster version to the highest one that all members support. It never decreases, so a build that does not
//! support it cannot join from then on (docs/internals/decisions/0009).
//!
//! A node holds the version by [offering](offer) fewer versions than its build supports.

use keyspace::cluster_version::{V5, V8};
use rpc::cluster::Versions;

/// The cluster versions that this build supports. A format change adds a version, and is used only once that is active:
///
/// | version | adds |
/// | --- | --- |
/// | 1 | the first release |
/// | 2 | range merges: new log entries, and a new encoding of a replica's identity |
/// | 2 | hash-sharded indexes: a shard number before the key columns |
/// | 3 | range requests for sequences and `SKIP LOCKED` |
/// | 3 | the notification log, and broadcasts between SQL layers (`proto/sessions.proto`) |
/// | 4 | catalog descriptors for routines, user types, triggers and the newer kinds of indexes and relations |
/// | 5 | privileges, statistics and jobs in the catalog; `Export`, protected timestamps and shorter election timeouts |
/// | 5 | stores of format 2, whose raft logs are in segment files |
/// | 6 | range requests for bulk loads, change feeds and plan fragments; reads and commits that take their timestamp at the leader |
/// | 7 | fragments that read one hash partition, and the tasks of shuffles (`proto/shuffle.proto`) |
/// | 7 | compressed runs in the Raft log |
/// | 8 | the request that lets a wait bypass its lock queue |
/// | 8 | a commit over several ranges expires early if no node claims it |
/// | 8 | change notes (`proto/changes.proto`), slots that move by themselves, and the request for running transactions |
/// | 8 | fragments that carry the buffered writes of their transaction |
/// | 8 | implicit locks: their requests, and insert intentions in a transferred lock table |
/// | 8 | table inheritance, virtual columns, temporal keys, NOT ENFORCED, and descriptors of not-null constraints |
/// | 8 | the functions of PostgreSQL 16 to 18 in the expressions of tables, and their aggregates in fragments |
/// | 8 | infinite intervals and `jsonpath` conversions in rows; newer syntax and built-ins in any definition |
/// | 8 | prepared transactions: their records, durable locks and rows (`proto/prepared.proto`) |
/// | 8 | settings and statistics in the catalog layers of backups |
/// | 8 | branches: their links, layered reads and the copies of inherited rows (`proto/branch.proto`) |
/// | 8 | incremental materialized views: their state and their jobs |
/// | 8 | consistency checks of the versions below the GC threshold |
/// | 8 | resource groups |
/// | 8 | vector indexes, `halfvec`, and the distances of bit strings |
/// | 8 | large values outside their rows; large objects |
/// | 8 | online rewrites: their jobs (`proto/rewrite.proto`), and tables whose writers maintain a second storage |
/// | 8 | change feeds that skip rows, compress, or log in with a certificate or a token |
/// | 8 | typed keys in indexes and partitions; linguistic collations in composite and range types |
/// | 8 | scoped protections, the stored expiry of history, and collection on demand (`proto/retention.proto`) |
/// | 8 | the primary region, and merges of ranges with non-voting replicas |
/// | 8 | forwarded writes (`proto/forward.proto`), and the lock request that begins a transaction |
/// | 8 | event triggers, text search objects, members of extensions, options of role memberships, MAINTAIN |
/// | 8 | requests for the wall clocks of nodes, and for the voters that lag |
/// | 8 | columns with an enum default or a time zone that older rows lack; the request that waits for the users of a table |
/// | 8 | geometric types and spatial keys; ltree, cube, earthdistance and intarray; shell types |
/// | 8 | ranges by length class in GiST and SP-GiST indexes; the descriptors of CREATE STATISTICS |
pub const VERSIONS: Versions = Versions { min: 1, max: V8 };

/// The version from which on protected timestamps are honoured by every possible leader of the system range.
pub(crate) const PROTECTED_TIMESTAMPS: u32 = V5;

/// The version from which on a store may move its raft logs out of RocksDB.
pub const SEGMENTED_LOG: u32 = V5;

/// The metadata key of the cluster version.
pub const VERSION: &str = "version";

/// Checks that a build supports the cluster version. The error is a message for the operator.
pub fn check(build: Versions, cluster: u32) -> Result<(), String> {
    let Versions { min, max } = build;
    let known = if min == max { format!("version {min}") } else { format!("versions {min} to {max}") };
    if max < cluster {
        return Err(format!(
            "this build is too old: it knows {known}, and the cluster works at version {cluster}; start a newer build"
        ));
    }
    if min > cluster {
        return Err(format!(
            "this build is too new: it knows {known}, and the cluster works at version {cluster}; upgrade all its nodes to a build that knows version {min} and {cluster} first"
        ));
    }
    Ok(())
}

/// The versions that a node reports. `known` is the cluster version that it has stored, or 0. `limit` is the operator's, and
/// `None` holds the version while that is not known.
pub fn offer(build: Versions, known: u32, limit: Option<u32>) -> Versions {
    let max = if known == 0 { build.max } else { limit.unwrap_or(known).max(known) };
    Versions { max: max.clamp(build.min, build.max), ..build }
}

/// The offer to make instead, if `refusal` says that the version has risen without the node's knowledge.
pub fn raised_offer(build: Versions, offered: Versions, refusal: &str) -> Option<Versions> {
    let is_active = |version: &u32| check(offered, *version).is_err_and(|why| why == refusal);
    (offered.max + 1..=build.max).find(is_active).map(|max| Versions { max, ..build })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_holds_the_version_but_never_excludes_the_node() {
        let build = Versions { min: 1, max: 9 };
        assert_eq!([None, Some(3), Some(8), Some(99)].map(|limit| offer(build, 7, limit).max), [7, 7, 8, 9]);
        let held = offer(build, 7, Some(7));
        let after = |refusal: &str| raised_offer(build, held, refusal).map(|versions| versions.max);
        assert_eq!([8, 10].map(|active| after(&check(held, active).unwrap_err())), [Some(8), None]);
        assert_eq!(after("the node is not a member"), None);
    }

    #[test]
    fn a_build_joins_only_versions_that_it_supports() {
        let build = Versions { min: 2, max: 3 };
        assert!(check(build, 2).is_ok() && check(build, 3).is_ok());
        assert_eq!(
            check(build, 4).unwrap_err(),
            "this build is too old: it knows versions 2 to 3, and the cluster works at version 4; start a newer build"
        );
        assert!(check(build, 1).unwrap_err().starts_with("this build is too new: it knows versions 2 to 3, and"));
    }
}
