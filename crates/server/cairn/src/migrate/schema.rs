//! Copies the schema, one entry of `pg_dump` at a time.

use std::path::Path;
use std::process::Command;

use super::peer::Peer;
use super::report::Report;
use super::source::Source;
use crate::verb::Failure;

/// It continues as in `orders; Type: TABLE; Schema: public; Owner: shop`.
const ENTRY_HEADER: &str = "\n--\n-- Name: ";

pub fn dump(source: &Source, pg_dump: &Path) -> Result<String, Failure> {
    let mut command = Command::new(pg_dump);
    // The variables of libpq are meant for Cairn.
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"PG")) {
        command.env_remove(name);
    }
    command.envs(source.password().map(|password| ("PGPASSWORD", password)));
    // The dump quotes its literals according to this setting, and its own SET statements are skipped.
    command.env("PGOPTIONS", "-c standard_conforming_strings=on");
    command.args(["--schema-only", "--no-subscriptions", "--no-tablespaces", "--no-password", "--encoding=UTF8"]);
    let output = command.arg("--dbname").arg(source.conninfo()).output().map_err(|error| {
        Failure::new(format!(
            "cannot run {}: {error}. Install PostgreSQL's client, or see --pg-dump",
            pg_dump.display()
        ))
    })?;
    if !output.status.success() {
        let message = String::from_utf8_lossy(&output.stderr).split_whitespace().collect::<Vec<_>>().join(" ");
        return Err(Failure::new(format!("{message} (see --pg-dump)")));
    }
    Ok(String::from_utf8(output.stdout)?)
}

/// Runs within a transaction. The entries that Cairn refuses go into the report.
pub async fn restore(dump: &str, target: &Peer, report: &mut Report) -> Result<(), Failure> {
    target.run("SET LOCAL check_function_bodies = off; SET LOCAL client_min_messages = error").await?;
    for (subject, sql) in entries(dump) {
        report.unsupported.extend(target.attempt(sql).await?.map(|why| format!("{subject}: {why}")));
    }
    Ok(())
}

/// The description and the statements of each entry. What precedes and follows them is for `psql` and the session.
fn entries(dump: &str) -> impl Iterator<Item = (String, &str)> {
    let body = dump.rsplit_once("\n--\n-- PostgreSQL database dump complete").map_or(dump, |(body, _)| body);
    // The body of a function may have a comment that begins like a header.
    let is_header = |start: &usize| {
        let line = body[*start + ENTRY_HEADER.len()..].lines().next().unwrap_or_default();
        ["; Type: ", "; Schema: ", "; Owner: "].into_iter().all(|field| line.contains(field))
    };
    let starts: Vec<usize> = body.match_indices(ENTRY_HEADER).map(|(start, _)| start).filter(is_header).collect();
    let ends: Vec<usize> = starts.iter().copied().skip(1).chain([body.len()]).collect();
    starts.into_iter().zip(ends).map(move |(start, end)| {
        let entry = &body[start + ENTRY_HEADER.len()..end];
        let (header, sql) = entry.split_once('\n').unwrap_or((entry, ""));
        let describe = || {
            let (name, rest) = header.rsplit_once("; Type: ")?;
            let (kind, rest) = rest.split_once("; Schema: ")?;
            let is_qualified = !matches!(kind, "ACL" | "COMMENT");
            Some(match rest.split_once(';')?.0 {
                schema if schema != "-" && is_qualified => format!("{kind} {schema}.{name}"),
                _ => format!("{kind} {name}"),
            })
        };
        (describe().unwrap_or_else(|| header.to_owned()), sql)
    })
}
