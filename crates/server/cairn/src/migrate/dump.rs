//! Runs `pg_dump`, and divides the schema that it prints into entries.

use std::path::Path;

use tokio::process::Command;

use super::record::SUBSCRIPTION;
use super::{fence, libpq};
use crate::peer::Peer;
use crate::verb::Failure;

/// It continues as in `orders; Type: TABLE; Schema: public; Owner: shop`.
const ENTRY_HEADER: &str = "\n--\n-- Name: ";

/// The dump writes its literals as the connection of a [`Peer`] does. Its own SET statements are skipped.
const OPTIONS: &str = "-c standard_conforming_strings=on -c TimeZone=UTC -c bytea_output=hex -c lc_monetary=C";

/// The statements that create one object, its comment, or its privileges.
pub struct Entry {
    /// As in `TABLE public.orders`.
    pub subject: String,
    pub kind: String,
    pub sql: String,
}

impl Entry {
    pub fn has_privileges(&self) -> bool {
        matches!(self.kind.as_str(), "ACL" | "DEFAULT ACL")
    }

    fn parse(text: &str) -> Entry {
        let (header, sql) = text.split_once('\n').unwrap_or((text, ""));
        let describe = || {
            let (name, rest) = header.rsplit_once("; Type: ")?;
            let (kind, rest) = rest.split_once("; Schema: ")?;
            let subject = match (kind, rest.rsplit_once("; Owner: ")?.0) {
                (_, "-") | ("ACL" | "COMMENT", "public") => format!("{kind} {name}"),
                ("ACL" | "COMMENT", schema) => format!("{kind} {name} in {schema}"),
                (_, schema) => format!("{kind} {schema}.{name}"),
            };
            Some((subject, kind))
        };
        let (subject, kind) = describe().unwrap_or_else(|| (header.to_owned(), ""));
        Entry { subject, kind: kind.to_owned(), sql: sql.trim_start_matches("--\n").trim().to_owned() }
    }
}

/// The schema in the order of its dependencies, without the publications and fences of migrations. `options` are
/// further settings of the session, as in `PGOPTIONS`.
pub async fn read(peer: &Peer, pg_dump: &Path, options: &str) -> Result<Vec<Entry>, Failure> {
    let mut command = Command::new(pg_dump);
    // The connection string has all that the variables of libpq say about this side.
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"PG")) {
        command.env_remove(name);
    }
    command.envs(libpq::password(&peer.config).map(|password| ("PGPASSWORD", password)));
    command.env("PGOPTIONS", format!("{OPTIONS} {options}"));
    command.args(["--schema-only", "--no-subscriptions", "--no-tablespaces", "--no-password", "--encoding=UTF8"]);
    command.arg(fence::dump_option()).arg("--dbname").arg(libpq::conninfo(&peer.config)).kill_on_drop(true);
    let output = command.output().await.map_err(|error| {
        Failure::new(format!(
            "cannot run {}: {error}. Install PostgreSQL's client, or see --pg-dump",
            pg_dump.display()
        ))
    })?;
    if !output.status.success() {
        let message = String::from_utf8_lossy(&output.stderr).split_whitespace().collect::<Vec<_>>().join(" ");
        return Err(Failure::new(format!("{}: {message} (see --pg-dump)", peer.name)));
    }
    let mut entries = entries(&String::from_utf8(output.stdout)?);
    let own = format!(" PUBLICATION {SUBSCRIPTION}_");
    entries.retain(|entry| !(entry.kind.starts_with("PUBLICATION") && entry.sql.contains(&own)));
    entries.retain(|entry| !fence::is_trigger(entry));
    Ok(entries)
}

/// What precedes and follows the entries is for `psql` and the session.
fn entries(dump: &str) -> Vec<Entry> {
    let body = dump.rsplit_once("\n--\n-- PostgreSQL database dump complete").map_or(dump, |(body, _)| body);
    // The body of a function may have a comment that begins like a header.
    let is_header = |start: &usize| {
        let line = body[*start + ENTRY_HEADER.len()..].lines().next().unwrap_or_default();
        ["; Type: ", "; Schema: ", "; Owner: "].into_iter().all(|field| line.contains(field))
    };
    let starts: Vec<usize> = body.match_indices(ENTRY_HEADER).map(|(start, _)| start).filter(is_header).collect();
    let ends = starts.iter().copied().skip(1).chain([body.len()]);
    starts.iter().zip(ends).map(|(start, end)| Entry::parse(&body[start + ENTRY_HEADER.len()..end])).collect()
}
