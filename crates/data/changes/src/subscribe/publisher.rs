//! The requests that a subscriber makes of its publisher.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use catalog::{Catalog, SubscriptionDescriptor};
use env::Env;
use external::ExternalDir;
use futures::stream::{self, BoxStream, StreamExt};
use postgres_protocol::escape::{escape_identifier, escape_literal};
use sqlstate::{SqlError, SqlResult};

use super::connection::{Connection, TextRow, lost, violation};
use super::endpoint::Conninfo;
use crate::Lsn;

/// They make the text of a value mean the same on both sides. A policy must fail a copy rather than hide rows from it.
const SETTINGS: [(&str, &str); 8] = [
    ("replication", "database"),
    ("client_encoding", "UTF8"),
    ("datestyle", "ISO"),
    ("intervalstyle", "postgres"),
    ("extra_float_digits", "3"),
    ("search_path", "pg_catalog"),
    ("row_security", "off"),
    ("statement_timeout", "0"),
];

const CHUNK_BYTES: usize = 256 << 10;

/// A copy with a row filter may be silent for long, but a publisher that has vanished must not block it indefinitely.
const COPY_TIMEOUT: Duration = Duration::from_secs(600);

pub struct Publisher {
    env: Env,
    pub(super) connection: Connection,
    publications: Vec<String>,
}

#[derive(Debug)]
pub struct PublishedTable {
    pub schema: String,
    pub name: String,
    pub(super) columns: Vec<String>,
    is_partitioned: bool,
    /// The rows that any publication includes. `None` is all.
    filter: Option<String>,
}

impl Publisher {
    pub async fn connect(
        env: &Env,
        external_dir: Option<&ExternalDir>,
        catalog: &Catalog,
        subscription: &SubscriptionDescriptor,
    ) -> SqlResult<Publisher> {
        let conninfo = Conninfo::parse(&subscription.connection)?;
        let owner = catalog.role_by_oid(subscription.owner).map_or("", |owner| &owner.name);
        let connection = open(env, external_dir, &conninfo, owner, &subscription.name).await;
        let connection = connection.map_err(|why| lost(format!("could not connect to the publisher: {why}")))?;
        Ok(Publisher { env: env.clone(), connection, publications: subscription.publications.clone() })
    }

    pub async fn close(self) {
        self.connection.close().await;
    }

    /// The subscription's publications that the publisher does not have.
    pub async fn missing_publications(&mut self) -> SqlResult<Vec<String>> {
        let existing = self.query("SELECT pubname FROM pg_publication", "receive list of publications").await?;
        let is_missing = |name: &&String| !existing.iter().flatten().flatten().any(|it| it == *name);
        Ok(self.publications.iter().filter(is_missing).cloned().collect())
    }

    pub async fn tables(&mut self) -> SqlResult<Vec<PublishedTable>> {
        let (filter, is_published) = match self.connection.version {
            18.. => ("t.rowfilter", "a.attname = ANY (t.attnames)"),
            15.. => ("t.rowfilter", "a.attname = ANY (t.attnames) AND a.attgenerated = ''"),
            12.. => ("NULL", "a.attgenerated = ''"),
            _ => ("NULL", "true"),
        };
        // If one publication has a partition and another its ancestor, the rows are sent only as the ancestor's.
        let covered = match self.connection.version {
            13.. => {
                "SELECT p.relid::oid FROM published r, pg_partition_tree(r.oid) p WHERE r.relkind = 'p' AND p.level > 0"
            }
            _ => "0",
        };
        let names = self.publications.iter().map(|name| escape_literal(name)).collect::<Vec<_>>().join(", ");
        let query = format!(
            "WITH published AS (
                 SELECT t.*, c.oid, c.relkind FROM pg_publication_tables t
                 JOIN pg_namespace n ON n.nspname = t.schemaname
                 JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = t.tablename
                 WHERE t.pubname IN ({names}))
             SELECT t.schemaname, t.tablename, t.relkind, {filter}, to_json(ARRAY(
                 SELECT a.attname::text FROM pg_attribute a
                 WHERE a.attrelid = t.oid AND a.attnum > 0 AND NOT a.attisdropped AND {is_published} ORDER BY a.attnum))
             FROM published t WHERE t.oid NOT IN ({covered})"
        );
        let mut tables: BTreeMap<(String, String), PublishedTable> = BTreeMap::new();
        for row in self.query(&query, "receive list of replicated tables").await? {
            let mut table = PublishedTable::of(row).ok_or_else(|| violation("invalid list of replicated tables"))?;
            let key = (table.schema.clone(), table.name.clone());
            if let Some(other) = tables.remove(&key) {
                table.merge(other)?;
            }
            tables.insert(key, table);
        }
        Ok(tables.into_values().collect())
    }

    pub async fn create_slot(&mut self, slot: &str) -> SqlResult<()> {
        let create = format!("CREATE_REPLICATION_SLOT {} LOGICAL pgoutput NOEXPORT_SNAPSHOT", escape_identifier(slot));
        self.query(&create, &format!("create replication slot \"{slot}\"")).await.map(drop)
    }

    /// Waits until the slot is not in use.
    pub async fn drop_slot(&mut self, slot: &str) -> SqlResult<()> {
        let statement = format!("DROP_REPLICATION_SLOT {} WAIT", escape_identifier(slot));
        self.query(&statement, &format!("drop replication slot \"{slot}\"")).await.map(drop)
    }

    /// Begins a transaction that sees exactly the transactions below the returned LSN.
    pub(super) async fn begin_snapshot(&mut self) -> SqlResult<Lsn> {
        self.query("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ", "start a transaction").await?;
        let slot = format!("cairn_sync_{:016x}", self.env.random_u64());
        let create = format!("CREATE_REPLICATION_SLOT {slot} TEMPORARY LOGICAL pgoutput USE_SNAPSHOT");
        let rows = self.query(&create, "create a replication slot for the initial copy").await?;
        let position = rows.first().and_then(|row| Lsn::parse(row.get(1)?.as_ref()?));
        position.ok_or_else(|| violation("the publisher returned no position for a new slot"))
    }

    /// The table's rows in COPY's text format. The stream ends only after the publisher has confirmed that they are all.
    pub(super) async fn copy(&mut self, table: &PublishedTable) -> SqlResult<BoxStream<'_, SqlResult<Bytes>>> {
        let only = if table.is_partitioned { "" } else { "ONLY " };
        let (columns, name, filter) =
            (table.column_list(), table.sql_name(), table.filter.as_deref().unwrap_or("true"));
        let (copy, purpose) = (
            format!("COPY (SELECT {columns} FROM {only}{name} WHERE {filter}) TO STDOUT"),
            format!("copy table {name}"),
        );
        self.connection.start_copy(&copy).await.map_err(|error| failed_to(&purpose, error))?;
        let chunks = stream::try_unfold(Some(self), |publisher| async move {
            let Some(publisher) = publisher else { return Ok(None) };
            let chunk = publisher.env.timeout(COPY_TIMEOUT, next_chunk(&mut publisher.connection)).await;
            let (chunk, has_more) = chunk.ok_or_else(|| lost("the publisher sends no more rows"))??;
            Ok(Some((chunk, has_more.then_some(publisher))))
        });
        Ok(chunks.map(move |chunk| chunk.map_err(|error| failed_to(&purpose, error))).fuse().boxed())
    }

    /// The publisher starts at the slot's own position if that is later.
    pub(super) async fn start_replication(&mut self, slot: &str, from: Lsn) -> SqlResult<()> {
        let quote = |name: &String| format!("\"{}\"", name.replace('"', "\"\""));
        let names = self.publications.iter().map(quote).collect::<Vec<_>>().join(",").replace('\'', "''");
        let options = format!("proto_version '1', publication_names '{names}'");
        let start = format!("START_REPLICATION SLOT {} LOGICAL {from} ({options})", escape_identifier(slot));
        let started = self.connection.start_copy(&start).await.map_err(|error| failed_to("start WAL streaming", error));
        // The publisher may not have noticed yet that the previous worker has ended.
        started.map_err(|error| if error.state() == sqlstate::OBJECT_IN_USE { lost(&error.0.message) } else { error })
    }

    async fn query(&mut self, sql: &str, purpose: &str) -> SqlResult<Vec<TextRow>> {
        self.connection.query(sql).await.map_err(|error| failed_to(purpose, error))
    }
}

/// Tries each host in turn.
async fn open(
    env: &Env,
    external_dir: Option<&ExternalDir>,
    conninfo: &Conninfo,
    default_user: &str,
    default_application: &str,
) -> Result<Connection, String> {
    let user = conninfo.get("user").unwrap_or(default_user);
    let application = conninfo.get("application_name").unwrap_or(default_application);
    let mut startup =
        vec![("user", user), ("database", conninfo.get("dbname").unwrap_or(user)), ("application_name", application)];
    startup.extend(conninfo.get("options").map(|options| ("options", options)).into_iter().chain(SETTINGS));
    let (tls, timeout, mut failures) = (conninfo.tls(external_dir)?, conninfo.timeout()?, Vec::new());
    for endpoint in conninfo.endpoints()? {
        let attempt = async {
            let opened = Connection::open(&endpoint, tls.as_ref()).await;
            let mut connection =
                opened.map_err(|it| security::certificate_error(&it).unwrap_or_else(|| it.to_string()))?;
            connection.log_in(&startup, conninfo.get("password")).await.map_err(|error| error.0.message)?;
            Ok(connection)
        };
        match env.timeout(timeout, attempt).await.unwrap_or_else(|| Err("timeout expired".to_owned())) {
            Ok(connection) => return Ok(connection),
            Err(why) => {
                failures.push(format!(
                    "connection to server at \"{}\", port {} failed: {why}",
                    endpoint.host, endpoint.port
                ));
            }
        }
    }
    Err(failures.join("; "))
}

/// Also returns whether more may follow.
async fn next_chunk(connection: &mut Connection) -> SqlResult<(Bytes, bool)> {
    let mut chunk = BytesMut::new();
    while chunk.len() < CHUNK_BYTES {
        let Some(row) = connection.copy_data().await? else {
            return connection.rest_of_response().await.map(|_| (chunk.freeze(), false));
        };
        chunk.extend_from_slice(&row);
    }
    Ok((chunk.freeze(), true))
}

fn failed_to(purpose: &str, mut error: SqlError) -> SqlError {
    error.0.message = format!("could not {purpose} on the publisher: {}", error.0.message);
    error
}

impl PublishedTable {
    fn of(row: TextRow) -> Option<PublishedTable> {
        let [schema, name, kind, filter, columns] = <[Option<String>; 5]>::try_from(row).ok()?;
        let (columns, filter) = (serde_json::from_str(&columns?).ok()?, filter.map(|filter| format!("({filter})")));
        Some(PublishedTable { schema: schema?, name: name?, columns, is_partitioned: kind? == "p", filter })
    }

    /// Combines what two publications say of one table.
    fn merge(&mut self, other: PublishedTable) -> SqlResult<()> {
        if self.columns != other.columns {
            let PublishedTable { schema, name, .. } = other;
            let message =
                format!("cannot use different column lists for table \"{schema}.{name}\" in different publications");
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        self.filter = self.filter.take().zip(other.filter).map(|(own, other)| format!("{own} OR {other}"));
        Ok(())
    }

    pub(super) fn sql_name(&self) -> String {
        format!("{}.{}", escape_identifier(&self.schema), escape_identifier(&self.name))
    }

    pub(super) fn column_list(&self) -> String {
        self.columns.iter().map(|column| escape_identifier(column)).collect::<Vec<_>>().join(", ")
    }
}
