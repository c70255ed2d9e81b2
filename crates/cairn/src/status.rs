//! `cairn status`: a summary, then the nodes and ranges as one node knows them. It works without a quorum.

mod http;

use std::path::PathBuf;

use security::CertsDir;
use serde_json::Value;

use crate::connect::{Config, Target};
use crate::{Failure, table};

/// Report whether the cluster is healthy, and how many nodes it can lose
///
/// Exits with 1 if the node does not respond or any range has no quorum. On a secure node it logs in like `cairn sql`,
/// with libpq's PG* variables and ~/.pgpass, or with the node's own certificate from --certs-dir.
#[derive(clap::Args)]
pub struct Arguments {
    /// HTTP address of any node
    #[arg(long, default_value = "127.0.0.1:15434", env = "CAIRN_HTTP_ADDR", value_name = "HOST:PORT")]
    http_addr: String,
    /// Verify the node with DIR/ca.crt, and log in with DIR/node.crt or DIR/client.USER.crt
    #[arg(long, env = "CAIRN_CERTS_DIR", value_name = "DIR")]
    certs_dir: Option<PathBuf>,
    /// Output format
    #[arg(long, default_value = "table", value_parser = ["table", "json"])]
    format: String,
}

impl Arguments {
    /// A node's certificate is preferred, because it is also accepted by a node that has never reached a quorum.
    fn config(&self) -> Result<Config, Failure> {
        let mut config = Target { url: None, certs_dir: self.certs_dir.clone() }.config()?;
        if let Some(dir) = self.certs_dir.as_ref().map(CertsDir::new).filter(|dir| dir.node_key().exists()) {
            config.tls.identity = Some((dir.node_certificate(), dir.node_key()));
        }
        Ok(config)
    }
}

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    // A node's own CAIRN_HTTP_ADDR may be the wildcard address, which no certificate names.
    let address = arguments.http_addr.strip_prefix("0.0.0.0:").map(|port| format!("127.0.0.1:{port}"));
    let address = address.as_ref().unwrap_or(&arguments.http_addr);
    let body = crate::block_on(http::get(&arguments.config()?, address, "/status.json"))?;
    let status: Value = serde_json::from_str(&body)?;
    if arguments.format == "json" {
        println!("{body}");
    } else {
        print_tables(&status);
    }
    match status["has_quorum"].as_bool() {
        Some(false) => Err(Failure::new("the cluster, or a part of it, has no quorum")),
        // Older nodes do not report it.
        Some(true) | None => Ok(()),
    }
}

fn print_tables(status: &Value) {
    println!("{}", status["summary"].as_str().unwrap_or("The node gave no summary."));
    for warning in status["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        println!("Warning: {warning}");
    }
    for (title, list) in [("Nodes", &status["nodes"]), ("Ranges", &status["ranges"])] {
        let Some(rows) = list.as_array().filter(|rows| !rows.is_empty()) else { continue };
        println!("\n{title}\n{}", render(rows));
    }
}

fn render(rows: &[Value]) -> String {
    let header: Vec<String> = rows[0].as_object().map(|row| row.keys().cloned().collect()).unwrap_or_default();
    let cells: Vec<Vec<Option<String>>> = rows
        .iter()
        .map(|row| {
            header
                .iter()
                .map(|name| match &row[name] {
                    Value::Null => None,
                    Value::String(text) => Some(text.clone()),
                    other => Some(other.to_string()),
                })
                .collect()
        })
        .collect();
    table::render(&header, &cells)
}
