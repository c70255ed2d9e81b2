//! The PostgreSQL database that is migrated.

use std::time::Duration;

use security::Verification;
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;

use super::peer::Peer;
use super::report::Report;
use crate::connect::{Config, Endpoint};
use crate::verb::Failure;

/// The relations that `pg_dump` dumps, as `c`, with their names as SQL.
pub const RELATIONS: &str = "(
    SELECT c.*, '\"' || replace(n.nspname, '\"', '\"\"') || '\".\"' || replace(c.relname, '\"', '\"\"') || '\"' AS sql_name
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE n.nspname !~ '^pg_' AND n.nspname <> 'information_schema' AND NOT EXISTS (
        SELECT FROM pg_depend d WHERE d.classid = 'pg_class'::regclass AND d.objid = c.oid AND d.deptype = 'e')
) c";

/// PostgreSQL refuses UPDATE and DELETE on a published table for which this holds.
const LACKS_IDENTITY: &str = "relkind = 'r' AND relpersistence = 'p' AND relreplident <> 'f' AND NOT EXISTS (
    SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indimmediate AND i.indisvalid
        AND CASE relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident END)";

/// Below PostgreSQL's `deadlock_timeout`, so that the migration gives way, and not the application.
const LOCK_TIMEOUT: &str = "SET LOCAL lock_timeout = '300ms'";
const LOCK_ATTEMPTS: u32 = 60;
const LOCK_PAUSE: Duration = Duration::from_millis(700);

pub struct Source {
    pub config: Config,
    pub peer: Peer,
}

impl Source {
    pub async fn connect(config: Config) -> Result<Source, Failure> {
        if config.endpoints.len() > 1 {
            return Err(Failure::new("--from must name one host, the primary server"));
        }
        Ok(Source { peer: Peer::connect(&config, "the source").await?, config })
    }

    pub async fn another_connection(&self) -> Result<Peer, Failure> {
        Peer::connect(&self.config, "the source").await
    }

    fn endpoint(&self) -> &Endpoint {
        &self.config.endpoints[0]
    }

    pub fn password(&self) -> Option<String> {
        let Endpoint { host, port, .. } = self.endpoint();
        self.config.passwords.known(host, Some((*port, self.config.database())), self.config.user())
    }

    /// libpq's form of the source's address, without the password.
    pub fn conninfo(&self) -> String {
        let (Endpoint { host, address, port }, tls) = (self.endpoint(), &self.config.tls);
        let (mode, root) = match (&tls.verification, tls.mode) {
            (Verification::AuthorityAndHost(root), _) => ("verify-full", Some(root)),
            (Verification::Authority(root), _) => ("verify-ca", Some(root)),
            (Verification::None, SslMode::Disable) => ("disable", None),
            (Verification::None, SslMode::Prefer) => ("prefer", None),
            (Verification::None, _) => ("require", None),
        };
        let (certificate, key) = tls.identity.as_ref().map(|(certificate, key)| (certificate, key)).unzip();
        let files = [("sslrootcert", root), ("sslcert", certificate), ("sslkey", key)];
        let files = files.map(|(name, path)| (name, path.map(|path| path.display().to_string())));
        let (user, database) = (self.config.user(), self.config.database());
        let named = [("host", host.as_str()), ("user", user), ("dbname", database), ("sslmode", mode)];
        let named = named.map(|(name, value)| (name, Some(value.to_owned())));
        let numbers = [("port", Some(port.to_string())), ("hostaddr", address.map(|it| it.to_string()))];
        let all = named.into_iter().chain(numbers).chain(files);
        all.filter_map(|(name, value)| Some(parameter(name, &value?))).collect()
    }

    pub fn conninfo_for_nodes(&self) -> Result<String, Failure> {
        let tls = &self.config.tls;
        if self.endpoint().is_unix() || tls.verification != Verification::None || tls.identity.is_some() {
            return Err(Failure::new("the nodes cannot use the files or the socket that --from names; add --node-url"));
        }
        Ok(self.conninfo() + &self.password().map(|it| parameter("password", &it)).unwrap_or_default())
    }

    /// Checks what the schema does not show.
    pub async fn inspect(&self, target: &Peer, report: &mut Report) -> Result<(), Failure> {
        let obstacles = format!(
            "SELECT problem FROM (VALUES
                (current_setting('wal_level') <> 'logical', 'the source needs wal_level = logical, and a restart'),
                (pg_is_in_recovery(), 'the source is a standby; name its primary'),
                (current_setting('max_replication_slots')::int < 2 + (SELECT count(*) FROM pg_replication_slots),
                    'the source needs two free replication slots; raise max_replication_slots'),
                (current_setting('max_wal_senders')::int < 2 + (SELECT count(*) FROM pg_stat_replication),
                    'the source needs two free WAL senders; raise max_wal_senders'),
                (EXISTS (SELECT FROM {RELATIONS} WHERE relkind = 'r' AND NOT pg_has_role(relowner, 'USAGE')),
                    'the user of --from must be a superuser, or own all tables')
            ) AS checks (applies, problem) WHERE applies"
        );
        report.obstacles.extend(self.peer.column(&obstacles).await?);
        if target.value("SHOW is_superuser").await? != "on" {
            report.obstacles.push("only a superuser of Cairn can migrate into it".to_owned());
        }
        if let Some(name) = target.column(&format!("SELECT sql_name FROM {RELATIONS} LIMIT 1")).await?.pop() {
            report.obstacles.push(format!("the database in Cairn is not empty: it has {name}"));
        }
        let unsupported = format!(
            "SELECT 'the rows of ' || oid::regclass || ': an unlogged table is not replicated' FROM {RELATIONS}
             WHERE relkind = 'r' AND relpersistence = 'u'
             UNION ALL SELECT 'large objects: there are ' || count(*) FROM pg_largeobject_metadata HAVING count(*) > 0"
        );
        report.unsupported.extend(self.peer.column(&unsupported).await?);
        self.add_notes(target, report).await
    }

    async fn add_notes(&self, target: &Peer, report: &mut Report) -> Result<(), Failure> {
        let notes = format!(
            "SELECT oid::regclass || ' has no key, and gets REPLICA IDENTITY FULL on the source' FROM {RELATIONS}
             WHERE {LACKS_IDENTITY}
             UNION ALL SELECT 'the default ' || unnest(setconfig) || ' is not copied' FROM pg_db_role_setting
             WHERE setdatabase = (SELECT oid FROM pg_database WHERE datname = current_database())
             UNION ALL SELECT 'the owner of the database, ' || datdba::regrole || ', is not copied; use ALTER DATABASE'
             FROM pg_database WHERE datname = current_database() AND datdba <> 10
             UNION ALL SELECT 'the privileges on the database itself, ' || datacl::text || ', are not copied'
             FROM pg_database WHERE datname = current_database() AND datacl IS NOT NULL"
        );
        report.notes.extend(self.peer.column(&notes).await?);
        let collation = "SELECT datcollate FROM pg_database WHERE datname = current_database()";
        let (from, to) = (self.peer.value(collation).await?, target.value(collation).await?);
        let language = |locale: &str| locale.split('.').next().unwrap_or_default().replace("POSIX", "C");
        if language(&from) != language(&to) {
            report.notes.push(format!("text is sorted by {from} on the source, but by {to} in this database of Cairn"));
        }
        Ok(())
    }

    pub async fn give_identities(&self, tables: &[String]) -> Result<(), Failure> {
        let lacking = self.peer.column(&format!("SELECT sql_name FROM {RELATIONS} WHERE {LACKS_IDENTITY}")).await?;
        for table in lacking.into_iter().filter(|table| tables.contains(table)) {
            begin_with_locks(&self.peer, vec![format!("ALTER TABLE ONLY {table} REPLICA IDENTITY FULL")]).await?;
            self.peer.run("COMMIT").await?;
        }
        Ok(())
    }

    /// An LSN that follows all commits so far. The message makes sure that the log is flushed up to there.
    pub async fn position(&self) -> Result<String, Failure> {
        self.peer.value("SELECT pg_logical_emit_message(true, 'cairn migrate', '')").await
    }
}

/// Begins a transaction with statements that take table locks, without blocking the application for long.
///
/// A statement that has to wait goes first in the next attempt, which finds the order in which the application locks.
pub async fn begin_with_locks(peer: &Peer, mut statements: Vec<String>) -> Result<(), Failure> {
    for _ in 0..LOCK_ATTEMPTS {
        peer.run(&format!("BEGIN; {LOCK_TIMEOUT}")).await?;
        let Some(blocked) = first_blocked(peer, &statements).await? else { return Ok(()) };
        peer.run("ROLLBACK").await?;
        statements[..=blocked].rotate_right(1);
        tokio::time::sleep(LOCK_PAUSE).await;
    }
    Err(Failure::new(format!("a long transaction on the source blocks {}; try again later", statements[0])))
}

async fn first_blocked(peer: &Peer, statements: &[String]) -> Result<Option<usize>, Failure> {
    for (position, statement) in statements.iter().enumerate() {
        match peer.try_run(statement).await {
            Ok(()) => {}
            Err(error) if error.code() == Some(&SqlState::LOCK_NOT_AVAILABLE) => return Ok(Some(position)),
            Err(error) => return Err(peer.failure(&error)),
        }
    }
    Ok(None)
}

fn parameter(name: &str, value: &str) -> String {
    format!("{name}='{}' ", value.replace('\\', "\\\\").replace('\'', "\\'"))
}
