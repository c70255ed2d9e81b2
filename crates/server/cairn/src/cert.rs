//! `cairn cert` and `cairn node token`: the verbs that work on a certificate directory.

use std::path::{Path, PathBuf};
use std::time::Duration;

use security::join::Token;
use security::{Authority, CertsDir, NODE_VALIDITY, Subject, Validity, read_certificates, unix_now};

use crate::enrol::Enrolment;
use crate::table;
use crate::verb::{Failure, SECONDS_MAX};

const CA_VALIDITY: u32 = 10 * 365;
const CLIENT_VALIDITY: u32 = 365;
const DAYS: std::ops::RangeInclusive<i64> = 1..=100 * 365;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Create and inspect TLS certificates
#[derive(clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand)]
enum Verb {
    /// Create what the first node needs: a CA, a node certificate, a client certificate for root and a metrics token
    ///
    /// Files that exist already are kept.
    Init {
        #[command(flatten)]
        certs: Certs,
        #[command(flatten)]
        hosts: Hosts,
    },
    /// Create a CA, or replace the existing one, which stays trusted until it is removed from ca.crt
    Ca {
        #[command(flatten)]
        certs: Certs,
        /// Validity in days
        #[arg(long, default_value_t = CA_VALIDITY, value_parser = clap::value_parser!(u32).range(DAYS))]
        days: u32,
    },
    /// Issue or renew a node's certificate
    Node {
        #[command(flatten)]
        certs: Certs,
        #[command(flatten)]
        hosts: Hosts,
        /// Write it to this directory, with a copy of ca.crt [default: --certs-dir]
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
        /// Validity in days
        #[arg(long, default_value_t = NODE_VALIDITY, value_parser = clap::value_parser!(u32).range(DAYS))]
        days: u32,
    },
    /// Issue or renew a certificate with which a role logs in
    Client {
        /// Name of the role
        role: String,
        #[command(flatten)]
        certs: Certs,
        /// Write it to this directory, with a copy of ca.crt [default: --certs-dir]
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
        /// Validity in days
        #[arg(long, default_value_t = CLIENT_VALIDITY, value_parser = clap::value_parser!(u32).range(DAYS))]
        days: u32,
    },
    /// Obtain or renew this machine's node certificate with a token from `cairn node token`
    Request {
        #[command(flatten)]
        certs: Certs,
        #[command(flatten)]
        hosts: Hosts,
        /// RPC address of the node that issued the token
        #[arg(long, env = "CAIRN_JOIN", value_name = "HOST:PORT,…", value_delimiter = ',', required = true)]
        join: Vec<String>,
        /// The token
        #[arg(long, env = "CAIRN_JOIN_TOKEN", hide_env_values = true, value_name = "TOKEN")]
        join_token: String,
    },
    /// Add a certificate to the revocation list ca.crl, which must then be copied to all nodes
    Revoke {
        /// The certificate's file
        #[arg(value_name = "FILE")]
        certificate: PathBuf,
        #[command(flatten)]
        certs: Certs,
    },
    /// List the certificates with their names and expiry dates
    Ls {
        #[command(flatten)]
        certs: Certs,
    },
}

#[derive(clap::Args)]
struct Certs {
    /// Directory of the certificates and keys
    #[arg(long, env = "CAIRN_CERTS_DIR", value_name = "DIR")]
    certs_dir: PathBuf,
}

#[derive(clap::Args)]
struct Hosts {
    /// Names and IP addresses at which clients reach the node; localhost is always included [default: those of the
    /// certificate that is replaced, or this machine's name]
    #[arg(long = "host", value_name = "NAME,…", value_delimiter = ',')]
    hosts: Vec<String>,
}

#[derive(clap::Args)]
pub struct TokenArguments {
    #[command(flatten)]
    certs: Certs,
    /// Number of tokens, one for each new node
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    count: u32,
    /// Time until they expire
    #[arg(long, default_value_t = 3600, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=SECONDS_MAX))]
    ttl: u64,
}

impl Certs {
    fn dir(&self) -> CertsDir {
        CertsDir::new(&self.certs_dir)
    }
}

impl Hosts {
    /// The hosts of a certificate that is about to be written to `dir`.
    fn for_node_in(self, dir: &CertsDir) -> Vec<String> {
        match read_certificates(&dir.node_certificate()) {
            _ if !self.hosts.is_empty() => self.hosts,
            Ok(mut chain) => chain.swap_remove(0).hosts,
            Err(_) => node::host_name().into_iter().collect(),
        }
    }
}

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    match arguments.verb {
        Verb::Init { certs, hosts } => init(&certs.dir(), hosts),
        Verb::Ca { certs, days } => create_ca(&certs.dir(), days),
        Verb::Node { certs, hosts, out, days } => {
            let out = out.map_or_else(|| certs.dir(), CertsDir::new);
            issue(&certs.dir(), &Subject::Node { hosts: hosts.for_node_in(&out) }, days, &out)
        }
        Verb::Client { role, certs, out, days } => {
            issue(&certs.dir(), &Subject::Client { role }, days, &out.map_or_else(|| certs.dir(), CertsDir::new))
        }
        Verb::Request { certs, hosts, join, join_token } => {
            let (dir, token) = (certs.dir(), join_token.parse()?);
            let enrolment =
                Enrolment { token, addresses: join, hosts: hosts.for_node_in(&dir), timeout: REQUEST_TIMEOUT };
            crate::verb::block_on(enrolment.run(&dir))?;
            report(&dir.node_certificate())
        }
        Verb::Revoke { certificate, certs } => revoke(&certs.dir(), &certificate),
        Verb::Ls { certs } => list(&certs.certs_dir),
    }
}

pub fn print_tokens(arguments: &TokenArguments) -> Result<(), Failure> {
    for _ in 0..arguments.count {
        println!("{}", Token::issue(&arguments.certs.dir(), unix_now() + arguments.ttl.cast_signed())?);
    }
    Ok(())
}

fn init(dir: &CertsDir, hosts: Hosts) -> Result<(), Failure> {
    let is_missing = |path: PathBuf| {
        let exists = path.exists();
        if exists {
            println!("kept {}", path.display());
        }
        !exists
    };
    if is_missing(dir.ca_certificates()) {
        // A new CA would replace the key, and would not trust the certificates that are kept.
        if dir.ca_key().exists() {
            let path = dir.ca_certificates();
            return Err(Failure::new(format!(
                "{} is missing, but its key exists: copy it back from a node or a client, or replace the CA with `cairn cert ca`",
                path.display()
            )));
        }
        create_ca(dir, CA_VALIDITY)?;
    }
    if is_missing(dir.node_certificate()) {
        check_no_key(&dir.node_key(), "node")?;
        issue(dir, &Subject::Node { hosts: hosts.for_node_in(dir) }, NODE_VALIDITY, dir)?;
    }
    if is_missing(dir.client_certificate("root")) {
        check_no_key(&dir.client_key("root"), "client root")?;
        issue(dir, &Subject::Client { role: "root".to_owned() }, CLIENT_VALIDITY, dir)?;
    }
    if is_missing(dir.metrics_token()) {
        dir.create_metrics_token()?;
        println!("created {}", dir.metrics_token().display());
    }
    Ok(())
}

/// Fails if a new certificate would replace `key`, which may be waiting for a certificate of another CA.
fn check_no_key(key: &Path, verb: &str) -> Result<(), Failure> {
    if !key.exists() {
        return Ok(());
    }
    let key = key.display();
    Err(Failure::new(format!(
        "{key} has no certificate: add its certificate, or replace the key with `cairn cert {verb}`"
    )))
}

fn create_ca(dir: &CertsDir, days: u32) -> Result<(), Failure> {
    Authority::create(dir, Validity::days(days))?;
    report(&dir.ca_certificates())
}

fn issue(ca: &CertsDir, subject: &Subject, days: u32, out: &CertsDir) -> Result<(), Failure> {
    let issued = Authority::open(ca)?.issue(subject, Validity::days(days))?;
    if out.path() != ca.path() {
        check_no_other_ca(ca, out)?;
        out.store_ca_certificates(&std::fs::read_to_string(ca.ca_certificates())?)?;
        if let Some(lists) = ca.read_revocation_lists()? {
            out.store_revocation_lists(&lists)?;
        }
    }
    report(&out.store(subject, &issued)?)
}

/// Fails if a copy of `ca`'s ca.crt would replace the certificate of another CA whose key is in `out`.
fn check_no_other_ca(ca: &CertsDir, out: &CertsDir) -> Result<(), Failure> {
    let Ok(other) = Authority::open(out) else { return Ok(()) };
    // The name of a CA is unique.
    let name = &other.certificate().common_name;
    if read_certificates(&ca.ca_certificates())?.iter().any(|trusted| trusted.common_name == *name) {
        return Ok(());
    }
    Err(Failure::new(format!("{} holds another CA: name a different directory in --out", out.path().display())))
}

fn revoke(dir: &CertsDir, file: &Path) -> Result<(), Failure> {
    Authority::open(dir)?.revoke(dir, &read_certificates(file)?[0])?;
    println!("revoked {}; copy {} to all other nodes", file.display(), dir.revocation_lists().display());
    Ok(())
}

fn report(path: &Path) -> Result<(), Failure> {
    let certificate = read_certificates(path)?.swap_remove(0);
    let hosts =
        if certificate.hosts.is_empty() { String::new() } else { format!(" for {}", certificate.hosts.join(", ")) };
    println!("created {}{hosts}, valid until {}", path.display(), date(certificate.expires));
    Ok(())
}

fn list(dir: &Path) -> Result<(), Failure> {
    let entries = std::fs::read_dir(dir).map_err(|error| Failure::new(format!("{}: {error}", dir.display())))?;
    let mut names: Vec<String> = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok()).collect();
    names.sort();
    let mut rows = Vec::new();
    for name in names.iter().filter(|name| name.ends_with(".crt")) {
        for certificate in read_certificates(&dir.join(name))? {
            let (hosts, expires) = (certificate.hosts.join(", "), date(certificate.expires));
            rows.push(vec![Some(name.clone()), certificate.common_name, Some(hosts), Some(expires)]);
        }
    }
    print!("{}", table::render(&["file", "name", "hosts", "expires"].map(str::to_owned), &rows));
    Ok(())
}

fn date(unix_seconds: i64) -> String {
    let time = jiff::Timestamp::from_second(unix_seconds).unwrap_or(jiff::Timestamp::MAX);
    time.strftime("%Y-%m-%d").to_string()
}
