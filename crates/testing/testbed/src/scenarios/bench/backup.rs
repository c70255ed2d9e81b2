//! Backup and restore of pgbench's tables, beside `pg_dump -Fc` and `pg_restore`.

use std::path::Path;

use super::comparison::Comparison;
use super::server::{DATABASE, Server};
use crate::cluster::Session;
use crate::error::{Result, ensure};
use crate::load::{Pgbench, client};
use crate::report::Role;
use crate::system::job;

const RESTORED: &str = "restored";
const CONTENTS: &str = "select count(*), sum(aid::bigint * bid + abalance) from pgbench_accounts";

pub fn run(comparison: &Comparison) -> Result<()> {
    let (Comparison { bed, options, .. }, cluster, cairn) = (comparison, comparison.cluster(), &comparison.sides.cairn);
    ensure(options.against.is_none(), "a backup is only compared with PostgreSQL's")?;
    let (dump, folder) = (bed.dir().join("bench.dump"), bed.dir().join("backups"));
    let program = |name: &str| client(options.postgres.join(name));
    // Only a superuser may back up and restore in Cairn.
    bed.record_role(Role::Superuser);
    let back_up = |server: &Server| {
        let server = server.with_superuser();
        if server.is_cairn() {
            job::run(cluster.cairn("backup create").arg(&folder).arg(server.url())).map(drop)
        } else {
            job::run(program("pg_dump").args(["-Fc", "-f"]).arg(&dump).arg(server.url())).map(drop)
        }
    };
    let restore = |server: &Server| {
        let server = server.with_superuser();
        if server.is_cairn() {
            let arguments = ["--database", DATABASE, "--as", RESTORED, &server.url()];
            job::run(cluster.cairn("restore").arg(&folder).args(arguments)).map(drop)
        } else {
            server.run(&format!("create database {RESTORED}"))?;
            job::run(program("pg_restore").args(["-d", &server.url_of(RESTORED)]).arg(&dump)).map(drop)
        }
    };

    for server in comparison.sides.both() {
        Pgbench::initialize_by_steps(&server.url(), options.backup_scale, "dtpg")?;
    }
    if !comparison.duration_and_memory("backup", back_up)? {
        return Ok(());
    }
    let full = size_mib(&folder)?;
    cairn.run("update pgbench_accounts set abalance = aid where aid % 100 = 0")?;
    back_up(cairn)?;
    comparison.detail("backup-size", Some(size_mib(&dump)?), full, "MiB");
    comparison.detail("backup-increment-size", None, size_mib(&folder)? - full, "MiB");
    if !comparison.duration_and_memory("restore", restore)? {
        return Ok(());
    }
    for server in comparison.sides.both() {
        if server.run(CONTENTS)? != Session::connect(&server.with_superuser().url_of(RESTORED))?.rows(CONTENTS)? {
            comparison.fail("restore", format_args!("{}: the restored rows differ", server.name));
        }
    }
    Ok(())
}

/// The size of a file, or of all files below a directory.
fn size_mib(path: &Path) -> Result<f64> {
    if path.is_dir() {
        path.read_dir()?.map(|entry| size_mib(&entry?.path())).sum()
    } else {
        Ok(path.metadata()?.len() as f64 / f64::from(1 << 20))
    }
}
