//! The cluster version, which says what formats and messages the nodes may use.
//!
//! It is stored in the system range. Each build supports a range of versions ([`VERSIONS`]). The leader of the system range
//! raises the cluster version to the highest one that all members support. It never decreases, so a build that does not
//! support it cannot join from then on (docs/internals/decisions/0009).
//!
//! A node holds the version by [offering](offer) fewer versions than its build supports.

use keyspace::cluster_version::{FLOOR, V10};
use rpc::cluster::Versions;

/// The cluster versions that this build supports. A format change adds a version, and is used only once that is active:
///
/// | version | adds |
/// | --- | --- |
/// | 9 | all that release 0.2.0 writes and sends |
/// | 10 | all that the next release adds |
pub const VERSIONS: Versions = Versions { min: FLOOR, max: V10 };

/// The metadata key of the cluster version.
pub const VERSION: &str = "version";

/// Versions that every cluster refuses: as too old if it has reached the floor, and otherwise as too new.
pub const FLOOR_PROBE: Versions = Versions { min: FLOOR, max: FLOOR - 1 };

const TOO_OLD: &str = "this build is too old";
const TOO_NEW: &str = "this build is too new";

/// Checks that a build supports the cluster version. The error is a message for the operator, which nodes of the
/// previous release also compare.
pub fn check(build: Versions, cluster: u32) -> Result<(), String> {
    let Versions { min, max } = build;
    let known = if min == max { format!("version {min}") } else { format!("versions {min} to {max}") };
    if max < cluster {
        return Err(format!(
            "{TOO_OLD}: it knows {known}, and the cluster works at version {cluster}; start a newer build"
        ));
    }
    if min > cluster {
        return Err(format!(
            "{TOO_NEW}: it knows {known}, and the cluster works at version {cluster}; upgrade all its nodes to a build that knows version {min} and {cluster} first"
        ));
    }
    Ok(())
}

/// True if a cluster has sent `refusal` because its version is below those of the node's build.
pub fn is_too_new(refusal: &str) -> bool {
    refusal.starts_with(TOO_NEW)
}

/// True if a cluster has sent `refusal` because its version is above those of the node's build.
pub fn is_too_old(refusal: &str) -> bool {
    refusal.starts_with(TOO_OLD)
}

/// The versions that a node reports. `known` is the cluster version as far as it knows. `limit` is the operator's, and
/// `None` holds the version while that is not known.
pub fn offer(build: Versions, known: u32, limit: Option<u32>) -> Versions {
    let max = limit.unwrap_or(known).max(known);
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
    fn the_probe_is_always_refused_and_tells_whether_the_floor_is_reached() {
        let has_reached = |cluster| is_too_old(&check(FLOOR_PROBE, cluster).unwrap_err());
        assert_eq!([2, FLOOR - 1, FLOOR, FLOOR + 1].map(has_reached), [false, false, true, true]);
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
