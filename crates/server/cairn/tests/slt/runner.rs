//! The sqllogictest crate over a PostgreSQL connection, with every record counted.

use std::path::Path;
use std::time::Duration;

use sqllogictest::{AsyncDB, DBOutput, DefaultColumnType, Normalizer, Record, Runner};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

/// The results of the records of one file.
#[derive(Default)]
pub struct Count {
    pub passed: usize,
    pub failed: usize,
    /// The first few failures, with their locations.
    pub failures: Vec<String>,
}

/// What a file runs on.
#[derive(Default)]
pub struct Target<'a> {
    /// The labels by which records name the server, as in `onlyif cairn` and `skipif cluster`.
    pub labels: &'a [&'a str],
    /// The sessions' value of `cairn.fast_paths`. Records can name it, as in `skipif fast-paths-off`.
    pub fast_paths: Option<&'a str>,
    /// Declares tenants whenever the script has added a foreign key. Rows may then come in any order.
    pub declares_tenants: bool,
    /// Records that run after those of the file.
    pub epilogue: &'a str,
}

/// Runs all of a file's records in a new database named after it.
pub async fn run_file(url: &str, file: &Path, target: &Target<'_>, failures_shown: usize) -> Result<Count, String> {
    let mut records = sqllogictest::parse_file::<DefaultColumnType>(file).map_err(|error| error.to_string())?;
    records.extend(sqllogictest::parse::<DefaultColumnType>(target.epilogue).map_err(|error| error.to_string())?);
    let name: String = file
        .to_string_lossy()
        .chars()
        .rev()
        .take(50)
        .map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' })
        .collect();
    let admin = connect(url).await?;
    let database = format!("slt_{}", name.chars().rev().collect::<String>());
    admin.batch_execute(&format!("DROP DATABASE IF EXISTS {database}")).await.map_err(text)?;
    admin.batch_execute(&format!("CREATE DATABASE {database}")).await.map_err(text)?;
    let mut config: tokio_postgres::Config = url.parse().map_err(text)?;
    config.dbname(&database);
    if let Some(fast_paths) = target.fast_paths.filter(|mode| *mode != "on") {
        let options = format!("{} -c cairn.fast_paths={fast_paths}", config.get_options().unwrap_or_default());
        config.options(options.trim());
    }
    let declarer = match target.declares_tenants {
        true => Some(Connection::open(&config).await.map_err(|error| error.to_string())?.0),
        false => None,
    };
    let mut runner = Runner::new(move || {
        let config = config.clone();
        async move { Connection::open(&config).await }
    });
    target.labels.iter().for_each(|label| runner.add_label(label));
    if let Some(fast_paths) = target.fast_paths {
        runner.add_label(&format!("fast-paths-{fast_paths}"));
    }
    if target.declares_tenants {
        runner.add_label("tenants");
        runner.with_validator(has_rows_in_any_order);
    }
    let mut count = Count::default();
    for record in records {
        let counts = matches!(record, Record::Statement { .. } | Record::Query { .. });
        if matches!(record, Record::Halt { .. }) {
            break;
        }
        let adds_key = matches!(&record, Record::Statement { sql, .. } if sql.to_uppercase().contains("REFERENCES"));
        match runner.run_async(record).await {
            Ok(_) => count.passed += usize::from(counts),
            Err(error) => {
                count.failed += 1;
                if count.failures.len() < failures_shown {
                    count.failures.push(error.to_string().replace('\n', "\n    "));
                }
            }
        }
        if let Some(client) = declarer.as_ref().filter(|_| adds_key) {
            declare_tenants(client).await?;
        }
    }
    // Its connections close with it; one that is in a transaction keeps the database.
    runner.shutdown_async().await;
    drop(runner);
    admin.batch_execute(&format!("DROP DATABASE IF EXISTS {database} WITH (FORCE)")).await.map_err(text)?;
    Ok(count)
}

/// Makes the table with the most mandatory references the tenant table, unless an open transaction would block that.
async fn declare_tenants(client: &Client) -> Result<(), String> {
    const CALL: &str = "SELECT format('CALL cairn.set_tenant_table(%L, buckets => 7)', confrelid::regclass)
        FROM pg_catalog.pg_constraint JOIN pg_catalog.pg_attribute ON attrelid = conrelid AND ARRAY[attnum] = conkey
        WHERE contype = 'f' AND NOT EXISTS (SELECT FROM pg_catalog.pg_stat_activity WHERE state LIKE 'idle in%')
            AND NOT EXISTS (SELECT FROM pg_catalog.pg_prepared_xacts)
        GROUP BY confrelid ORDER BY count(*) FILTER (WHERE attnotnull) DESC, confrelid DESC LIMIT 1";
    let Some(call) = client.query_opt(CALL, &[]).await.map_err(text)? else { return Ok(()) };
    match client.batch_execute(call.get(0)).await {
        // Not every table can be the tenant table.
        Err(error) if error.code() != Some(&SqlState::FEATURE_NOT_SUPPORTED) => Err(text(error)),
        _ => Ok(()),
    }
}

fn has_rows_in_any_order(normalizer: Normalizer, actual: &[Vec<String>], expected: &[String]) -> bool {
    let actual = actual.iter().map(|row| row.iter().map(normalizer).collect::<Vec<_>>().join(" ")).collect();
    let mut sides: [Vec<String>; 2] = [actual, expected.iter().map(normalizer).collect()];
    sides.iter_mut().for_each(|rows| rows.sort());
    sides[0] == sides[1]
}

fn text(error: tokio_postgres::Error) -> String {
    Failure(error).to_string()
}

/// An error that displays the server's message, which the patterns in the files are matched against.
#[derive(Debug)]
struct Failure(tokio_postgres::Error);

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0.as_db_error() {
            Some(db) => {
                write!(f, "{}: {}", db.code().code(), db.message())?;
                [("DETAIL", db.detail()), ("HINT", db.hint())].iter().try_for_each(|(name, text)| match text {
                    Some(text) => write!(f, " {name}: {text}"),
                    None => Ok(()),
                })
            }
            None => self.0.fmt(f),
        }
    }
}

impl std::error::Error for Failure {}

impl From<tokio_postgres::Error> for Failure {
    fn from(error: tokio_postgres::Error) -> Failure {
        Failure(error)
    }
}

pub async fn connect(url: &str) -> Result<Client, String> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await.map_err(text)?;
    tokio::spawn(connection);
    Ok(client)
}

struct Connection(Client);

impl Connection {
    async fn open(config: &tokio_postgres::Config) -> Result<Connection, Failure> {
        let (client, connection) = config.connect(NoTls).await?;
        tokio::spawn(connection);
        if let Ok(level) = std::env::var("SLT_ISOLATION") {
            client.batch_execute(&format!("SET default_transaction_isolation = '{level}'")).await?;
        }
        Ok(Connection(client))
    }
}

#[async_trait::async_trait]
impl AsyncDB for Connection {
    type Error = Failure;
    type ColumnType = DefaultColumnType;

    async fn run(&mut self, sql: &str) -> Result<DBOutput<DefaultColumnType>, Failure> {
        let mut columns = None;
        let mut rows = Vec::new();
        let mut affected = 0;
        for message in self.0.simple_query(sql).await? {
            match message {
                SimpleQueryMessage::RowDescription(fields) => columns = Some(fields.len()),
                SimpleQueryMessage::Row(row) => {
                    let cell = |column| match row.get(column) {
                        None => "NULL".to_owned(),
                        Some("") => "(empty)".to_owned(),
                        Some(value) => value.to_owned(),
                    };
                    rows.push((0..row.len()).map(cell).collect());
                }
                SimpleQueryMessage::CommandComplete(count) => affected = count,
                _ => {}
            }
        }
        Ok(match columns {
            Some(columns) => DBOutput::Rows { types: vec![DefaultColumnType::Any; columns], rows },
            None => DBOutput::StatementComplete(affected),
        })
    }

    async fn shutdown(&mut self) {}

    async fn sleep(duration: Duration) {
        tokio::time::sleep(duration).await;
    }

    fn error_sql_state(error: &Failure) -> Option<String> {
        error.0.code().map(|code| code.code().to_owned())
    }
}
