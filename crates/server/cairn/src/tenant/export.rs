//! Writes a tenant's rows as a script that psql loads, into Cairn or PostgreSQL.

use std::io::Write;

use futures::TryStreamExt;
use postgres_protocol::escape::escape_literal;

use super::rows::{Member, TenantRows};
use crate::peer::Peer;
use crate::verb::Failure;

/// A script that is cut off lacks its COMMIT. Triggers have seen these rows already, and foreign keys may form cycles.
const HEADER: &str = "\\set ON_ERROR_STOP on
SET client_encoding = 'UTF8';
BEGIN;
SET LOCAL session_replication_role = replica;
SET LOCAL lc_monetary = 'C';
SET LOCAL array_nulls = on;";

/// The tables and columns that own an ascending sequence.
const SERIAL_COLUMNS: &str = "
    SELECT format('%I.%I', nspname, relname), attname, quote_ident(attname)
    FROM pg_depend JOIN pg_sequence ON seqrelid = objid JOIN pg_attribute ON attrelid = refobjid AND attnum = refobjsubid
    JOIN pg_class ON pg_class.oid = attrelid JOIN pg_namespace ON pg_namespace.oid = relnamespace
    WHERE classid = 'pg_class'::regclass AND deptype IN ('a', 'i') AND seqincrement > 0
        AND atttypid IN ('int2'::regtype, 'int4'::regtype, 'int8'::regtype) ORDER BY 1, 2";

pub async fn write(peer: &Peer, rows: &TenantRows, mut out: impl Write) -> Result<(), Failure> {
    let path = escape_literal(&peer.value("SHOW search_path").await?);
    writeln!(out, "{HEADER}\nSELECT pg_catalog.set_config('search_path', {path}, true);")?;
    for member in &rows.members {
        writeln!(out, "\n{};", member.copy_in())?;
        let mut data = std::pin::pin!(peer.copy_out(&member.copy_out()).await?);
        while let Some(bytes) = data.try_next().await.map_err(|error| peer.failure(&error))? {
            out.write_all(&bytes)?;
        }
        writeln!(out, "\\.")?;
    }
    peer.run("SET LOCAL search_path = ''").await?;
    for [table, name, column] in peer.rows(SERIAL_COLUMNS).await? {
        if let Some(Member { table, .. }) = rows.member(&table) {
            let sequence = format!("pg_get_serial_sequence({}, {})", escape_literal(table), escape_literal(&name));
            let is_behind = format!("max({column}) > coalesce(pg_sequence_last_value({sequence}), 0)");
            writeln!(out, "\nSELECT setval({sequence}, max({column})) FROM {table} HAVING {is_behind};")?;
        }
    }
    writeln!(out, "\nCOMMIT;")?;
    Ok(out.flush()?)
}
