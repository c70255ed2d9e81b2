//! The defaults that decide how an application's statements behave: the isolation level, the time zone and the locale.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::peer::{DATABASE, Peer};
use super::report::Report;
use crate::verb::Failure;

pub const ISOLATION: &str = "default_transaction_isolation";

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

/// Says how statements behave differently in Cairn. A setting may come from the source's configuration file.
pub async fn notes(source: &Peer, target: &Peer) -> Result<Vec<String>, Failure> {
    let query = "SELECT name, replace(reset_val, 'Etc/UTC', 'UTC') FROM pg_settings
        WHERE name IN ('TimeZone', 'DateStyle', 'IntervalStyle', 'search_path', 'default_text_search_config') ORDER BY 1";
    let (mut notes, in_cairn) = (locale_notes(source).await?, target.rows::<2>(query).await?);
    for [name, value] in source.rows::<2>(query).await? {
        if let Some([_, other]) = in_cairn.iter().find(|it| it[0] == name && it[1] != value) {
            notes.push(format!("{name} is {value} on the source, but {other} in Cairn; set it before the cut-over"));
        }
    }
    Ok(notes)
}

/// Says how text behaves differently in Cairn, where the locale that a database names has no effect.
async fn locale_notes(source: &Peer) -> Result<Vec<String>, Failure> {
    // The columns depend on the version of PostgreSQL.
    let query = format!(
        "SELECT d->>'datlocprovider', coalesce(d->>'datlocale', d->>'daticulocale', datcollate::text),
             coalesce(d->>'datlocale', d->>'daticulocale', datctype::text), pg_encoding_to_char(encoding)
         FROM pg_database, to_jsonb(pg_database) d WHERE oid = {DATABASE}"
    );
    let [provider, order, case, encoding] = source.rows(&query).await?.pop().unwrap_or_default();
    let (is_c, mut notes) = (|locale: &str| matches!(locale, "C" | "POSIX"), Vec::new());
    if provider == "i" || provider != "b" && !is_c(order.split('.').next().unwrap_or_default()) {
        notes.push(format!(
            "text is sorted by the collation {order} on the source, but by code point in Cairn, where 'B' < 'a'. \
             That changes ORDER BY, comparisons, min, max and the bounds of partitions, unless a column has COLLATE"
        ));
    }
    if is_c(&case) {
        notes.push("upper, lower and ILIKE know only ASCII letters on the source, but all letters in Cairn".to_owned());
    }
    if encoding != "UTF8" {
        notes.push(format!("the encoding is {encoding} on the source, but UTF8 in Cairn"));
    }
    let named = "SELECT DISTINCT 'the collation ' || collname || ' has the order of the C library on the source, \
                     but that of ICU in Cairn'
                 FROM pg_attribute JOIN pg_collation c ON c.oid = attcollation
                 WHERE collprovider = 'c' AND collcollate !~ '^(C|POSIX)([.]|$)'";
    notes.extend(source.column(named).await?);
    Ok(notes)
}
