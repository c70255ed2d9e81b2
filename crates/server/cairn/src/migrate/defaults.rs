//! The defaults that decide how an application's statements behave: the isolation level, the version and the time zone.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::locale;
use super::peer::{DATABASE, Peer};
use super::report::Report;
use crate::verb::Failure;

pub const ISOLATION: &str = "default_transaction_isolation";

const IS_NEWER_THAN_15: &str = "current_setting('server_version_num')::int >= 160000";

/// Its rows are the settings of the level for this database. Role 0 stands for all roles.
fn levels() -> String {
    format!(
        "(SELECT setrole, setdatabase, lower(split_part(setting, '=', 2)) AS level
          FROM pg_db_role_setting, unnest(setconfig) setting
          WHERE setdatabase IN (0, {DATABASE}) AND split_part(setting, '=', 1) = '{ISOLATION}') levels"
    )
}

/// The level of a role that has no setting of its own.
pub struct Isolation {
    pub level: String,
    /// True if it is this session's own level, because the server's cannot be seen.
    is_assumed: bool,
}

pub async fn isolation(peer: &Peer) -> Result<Isolation, Failure> {
    let known = |level: String| Isolation { level, is_assumed: false };
    let stored = peer.value(&format!("SELECT level FROM {} WHERE setrole = 0 ORDER BY setdatabase", levels())).await?;
    if !stored.is_empty() {
        return Ok(known(stored));
    }
    let is_own = "source IN ('user', 'database user', 'client')";
    let query = format!("SELECT setting, {is_own}, boot_val FROM pg_settings WHERE name = '{ISOLATION}'");
    let [current, is_own, built_in] = peer.rows(&query).await?.pop().unwrap_or_default();
    if is_own != "t" {
        return Ok(known(current));
    }
    // A setting of this session hides the server's. Not every role may read the files.
    let query = format!("SELECT lower(setting) FROM pg_file_settings WHERE lower(name) = '{ISOLATION}' ORDER BY seqno");
    Ok(match peer.column(&query).await {
        Ok(mut levels) => known(levels.pop().unwrap_or(built_in)),
        Err(_) => Isolation { level: current, is_assumed: true },
    })
}

/// Gives the database in Cairn the source's level, and its roles theirs. Runs within a transaction.
pub async fn copy_isolation(source: &Peer, target: &Peer, report: &mut Report) -> Result<(), Failure> {
    let Isolation { level, is_assumed } = isolation(source).await?;
    let origin =
        if is_assumed { "as for the user of --from, whose setting hides the server's" } else { "as on the source" };
    let database = escape_identifier(target.config.database());
    target.run(&format!("ALTER DATABASE {database} SET {ISOLATION} = {}", escape_literal(&level))).await?;
    report.notes.push(format!("the default isolation level of the database becomes {level}, {origin}"));
    let roles = target.column("SELECT rolname FROM pg_roles").await?;
    // A role's setting for this database comes last, and so replaces its setting for all databases.
    let query =
        format!("SELECT pg_get_userbyid(setrole), level FROM {} WHERE setrole <> 0 ORDER BY setdatabase", levels());
    for [role, level] in source.rows(&query).await? {
        if roles.contains(&role) {
            let (role, level) = (escape_identifier(&role), escape_literal(&level));
            target.run(&format!("ALTER ROLE {role} IN DATABASE {database} SET {ISOLATION} = {level}")).await?;
        }
    }
    Ok(())
}

/// The one of Cairn's two versions that stands for the server's.
async fn version(peer: &Peer) -> Result<u32, Failure> {
    Ok(if peer.value(&format!("SELECT {IS_NEWER_THAN_15}")).await? == "t" { 18 } else { 15 })
}

/// Replaces the connection by one with the source's version, which can only be chosen at login. It stays if the cluster
/// refuses, as it may during an upgrade; [`copy_version`] reports that.
pub async fn with_version_of(source: &Peer, target: Peer) -> Result<Peer, Failure> {
    let wanted = version(source).await?;
    if version(&target).await? == wanted {
        return Ok(target);
    }
    let mut config = target.config.clone();
    let options = format!("{} -c server_version={wanted}", config.options.get_options().unwrap_or_default());
    config.options.options(options.trim_start());
    Ok(Peer::connect(&config, target.name).await.unwrap_or(target))
}

/// Gives the database in Cairn the source's version. Runs within a transaction.
pub async fn copy_version(source: &Peer, target: &Peer, report: &mut Report) -> Result<(), Failure> {
    let (wanted, database) = (version(source).await?, escape_identifier(target.config.database()));
    match target.attempt(&format!("ALTER DATABASE {database} SET server_version = '{wanted}'")).await? {
        None => report.notes.push(format!("the database reports version {wanted} of PostgreSQL")),
        Some(why) if wanted > 15 => report.notes.push(format!("the database cannot report version {wanted}: {why}")),
        Some(_) => {}
    }
    Ok(())
}

/// The options with which `pg_dump` sees version 15 in Cairn. It refuses a server that is newer than itself.
pub async fn dump_options(target: &Peer) -> Result<&'static str, Failure> {
    let may_be_newer = format!(
        "SELECT {IS_NEWER_THAN_15} OR EXISTS (
             SELECT FROM pg_db_role_setting, unnest(setconfig) setting WHERE split_part(setting, '=', 1) = 'server_version')"
    );
    Ok(if target.value(&may_be_newer).await? == "t" { "-c server_version=15" } else { "" })
}

/// Says how statements behave differently in Cairn. A setting may come from the source's configuration file.
pub async fn notes(source: &Peer, target: &Peer) -> Result<Vec<String>, Failure> {
    let query = "SELECT name, replace(reset_val, 'Etc/UTC', 'UTC') FROM pg_settings
        WHERE name IN ('TimeZone', 'DateStyle', 'IntervalStyle', 'search_path', 'default_text_search_config') ORDER BY 1";
    let (mut notes, in_cairn) = (locale::notes(source, target).await?, target.rows::<2>(query).await?);
    for [name, value] in source.rows::<2>(query).await? {
        if let Some([_, other]) = in_cairn.iter().find(|it| it[0] == name && it[1] != value) {
            notes.push(format!("{name} is {value} on the source, but {other} in Cairn; set it before the cut-over"));
        }
    }
    Ok(notes)
}
