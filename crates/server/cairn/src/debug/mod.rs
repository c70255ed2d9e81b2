//! `cairn debug bundle`: one archive with the state of a cluster, for a bug report. It holds no values from tables or
//! statements.

mod queries;
mod redact;

use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::Value;
use tokio_postgres::Client;

use self::queries::Query;
use crate::connect::{self, Config, HttpTarget, http};
use crate::verb::Failure;

/// For a connection and for each query. Without a quorum the SQL parts fail, and the others are still collected.
const SQL_TIMEOUT: Duration = Duration::from_secs(10);

/// Collect information for a bug report
#[derive(clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    action: Action,
}

#[derive(clap::Subcommand)]
enum Action {
    /// Write the status, metrics, settings, statements, sessions and schema of a cluster to one archive
    ///
    /// Constants in statements and definitions are replaced by $1, $2, …, and the values in keys are left out. The names
    /// of tables, columns, roles and hosts are kept. Parts that cannot be collected are listed in errors.txt.
    Bundle {
        /// The archive to create [default: cairn-debug-TIME.tar.gz]
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
        #[command(flatten)]
        target: HttpTarget,
    },
}

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    let Action::Bundle { output, target } = arguments.action;
    let now = jiff::Timestamp::now();
    let path = output.unwrap_or_else(|| format!("cairn-debug-{}.tar.gz", now.strftime("%Y%m%d-%H%M%S")).into());
    let bundle = crate::verb::block_on(collect(&target))?;
    let cannot_write = |error| Failure::new(format!("cannot write {}: {error}", path.display()));
    File::create_new(&path)
        .and_then(|file| bundle.write(file, now.as_second().cast_unsigned()))
        .map_err(cannot_write)?;
    bundle.errors.iter().for_each(|error| eprintln!("missing: {error}"));
    println!("wrote {} ({} files)", path.display(), bundle.files.len());
    Ok(())
}

#[derive(Default)]
struct Bundle {
    files: Vec<(String, String)>,
    errors: Vec<String>,
}

/// Fails only if no node responds at all.
async fn collect(target: &HttpTarget) -> Result<Bundle, Failure> {
    let mut bundle = Bundle::default();
    let status: Value = serde_json::from_str(&target.get("/status.json").await?)?;
    let mut config = target.config()?;
    let nodes = status["nodes"].as_array().map_or(&[][..], Vec::as_slice);
    for (node, address) in nodes.iter().filter_map(|node| Some((&node["node"], node["http"].as_str()?))) {
        let status = http::get(&config, address, "/status.json").await.and_then(|text| redact::status(&text));
        bundle.add(format!("nodes/{node}/status.json"), status);
        bundle.add(format!("nodes/{node}/metrics.txt"), http::get(&config, address, "/metrics").await);
    }
    bundle.add("status.json".to_owned(), redact::status(&status.to_string()));
    if target.sql.url.as_deref().is_none_or(|url| !url.starts_with("http")) {
        config = target.sql.config()?;
    }
    config.options.connect_timeout(SQL_TIMEOUT);
    if let Err(Failure(why)) = bundle.add_sql(&config).await {
        bundle.errors.push(format!("all SQL parts: {why}"));
    }
    Ok(bundle)
}

impl Bundle {
    fn add(&mut self, name: String, contents: Result<String, Failure>) {
        match contents {
            Ok(contents) => self.files.push((name, contents)),
            Err(Failure(why)) => self.errors.push(format!("{name}: {why}")),
        }
    }

    async fn add_sql(&mut self, config: &Config) -> Result<(), Failure> {
        let client = open(config).await?;
        let databases = rows(&client, "SELECT oid::int8, datname FROM pg_database WHERE datallowconn").await?;
        self.add_queries(&client, "cluster", queries::OF_CLUSTER).await;
        for database in databases {
            // A name may contain any character, so the folder is named by the OID.
            let folder = format!("databases/{}", database["oid"]);
            match open(&config.switch_to(database["datname"].as_str(), None)).await {
                Ok(client) => self.add_queries(&client, &folder, queries::OF_DATABASE).await,
                Err(failure) => self.add(folder, Err(failure)),
            }
        }
        Ok(())
    }

    async fn add_queries(&mut self, client: &Client, folder: &str, queries: &[Query]) {
        for query in queries {
            let contents = rows(client, query.sql).await.and_then(|mut rows| {
                rows.iter_mut().for_each(|row| redact::columns(row, query.redacted));
                Ok(serde_json::to_string_pretty(&rows)?)
            });
            self.add(format!("{folder}/{}.json", query.name), contents);
        }
    }

    fn write(&self, file: File, unix_seconds: u64) -> std::io::Result<()> {
        let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
        let errors = ("errors.txt".to_owned(), self.errors.iter().map(|error| format!("{error}\n")).collect());
        for (name, contents) in self.files.iter().chain([&errors]) {
            let mut header = tar::Header::new_gnu();
            header.set_size(contents.len() as u64);
            header.set_mode(0o644);
            header.set_mtime(unix_seconds);
            archive.append_data(&mut header, format!("cairn-debug/{name}"), contents.as_bytes())?;
        }
        archive.into_inner()?.finish().map(drop)
    }
}

/// A session with an empty search path: the bundle visits the databases of all roles.
async fn open(config: &Config) -> Result<Client, Failure> {
    let client = connect::connect(config).await?;
    let cleared = tokio::time::timeout(SQL_TIMEOUT, connect::clear_search_path(&client)).await.map_err(timed_out)?;
    cleared.map_err(|error| connect::describe(&error))?;
    Ok(client)
}

fn timed_out(_: tokio::time::error::Elapsed) -> Failure {
    Failure::new(format!("no result within {} s", SQL_TIMEOUT.as_secs()))
}

/// The result of a query as JSON objects.
async fn rows(client: &Client, sql: &str) -> Result<Vec<Value>, Failure> {
    let sql = format!("SELECT to_json(result)::text FROM ({sql}) result");
    let rows = tokio::time::timeout(SQL_TIMEOUT, client.query(&sql, &[])).await.map_err(timed_out)?;
    let rows = rows.map_err(|error| connect::describe(&error))?;
    rows.iter().map(|row| Ok(serde_json::from_str(row.try_get(0)?)?)).collect()
}
