//! # The cluster's version
//!
//! One number, kept in the system range, says what the nodes of a cluster may write and send: a format or a message that is
//! newer than it must not be used yet. Each build knows a few versions ([`VERSIONS`]). The cluster works at the highest one
//! that all its members know, and the leader of the system range raises it when the last of them was upgraded. It never
//! falls, so a build that does not know it is refused from then on (docs/internals/decisions/0009).

use rpc::cluster::Versions;

/// What this build can work at. A change of formats adds a version, and goes on writing as before until the cluster has it:
///
/// | version | since it |
/// | --- | --- |
/// | 1 | the first release |
/// | 2 | ranges can be merged: new log entries, and a new form of a replica's identity |
/// | 2 | hash-sharded indexes: a shard in front of the columns of a key (`sql/src/catalog/ddl/index_options.rs`) |
/// | 3 | range requests for sequences and `SKIP LOCKED`; whatever else `sql` gates on `cluster_version::V3` |
/// | 3 | the notification log, and broadcasts between SQL layers (`proto/sessions.proto`) |
pub const VERSIONS: Versions = Versions { min: 1, max: 3 };

/// The register, from the first leader of a cluster on.
pub const VERSION: &str = "version";

/// Can a build take part in a cluster? If not, a sentence for its operator.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_takes_part_in_what_it_knows() {
        let build = Versions { min: 2, max: 3 };
        assert!(check(build, 2).is_ok() && check(build, 3).is_ok());
        assert_eq!(
            check(build, 4).unwrap_err(),
            "this build is too old: it knows versions 2 to 3, and the cluster works at version 4; start a newer build"
        );
        assert!(check(build, 1).unwrap_err().starts_with("this build is too new: it knows versions 2 to 3, and"));
    }
}
