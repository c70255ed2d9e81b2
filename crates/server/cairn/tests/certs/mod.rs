//! Certificate directories for tests, and commands that run without the user's libpq settings.

use std::path::Path;
use std::process::Command;

use security::CertsDir;

use crate::process::{self, Node};

pub struct Certs {
    pub path: String,
    pub dir: CertsDir,
}

impl Certs {
    pub fn empty(path: &Path) -> Certs {
        Certs { path: path.to_str().expect("a plain path").to_owned(), dir: CertsDir::new(path) }
    }

    pub fn init(path: &Path) -> Certs {
        let certs = Certs::empty(path);
        certs.run(&["cert", "init", "--host", "localhost"]).unwrap();
        certs
    }

    pub fn start(&self, data: &Path, arguments: &[&str]) -> Node {
        Node::start(data, &[&["--certs-dir", &self.path], arguments].concat())
    }

    /// Runs a verb with this directory.
    pub fn run(&self, arguments: &[&str]) -> Result<String, String> {
        outcome(client().args(arguments).args(["--certs-dir", &self.path]))
    }

    /// Runs a statement as root, who logs in with a certificate.
    #[track_caller]
    pub fn sql(&self, node: &Node, statement: &str) -> String {
        self.run(&["sql", &node.url, "-c", statement]).unwrap()
    }

    /// A URL that verifies the server. `credentials` is `user` or `user:password`.
    pub fn url(&self, node: &Node, credentials: &str) -> String {
        format!("postgresql://{credentials}@{}/cairn?sslmode=verify-full&sslrootcert={}/ca.crt", node.sql, self.path)
    }
}

pub fn client() -> Command {
    let mut command = process::command();
    command.env_clear();
    command
}

/// The standard output of a command that succeeds, or else its standard error.
pub fn outcome(command: &mut Command) -> Result<String, String> {
    let output = command.output().expect("the binary runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

#[track_caller]
pub fn assert_fails(outcome: Result<String, String>, part: &str) {
    assert!(outcome.as_ref().is_err_and(|why| why.contains(part)), "expected {part:?}, got {outcome:?}");
}

/// Polls a condition that must come to hold.
#[track_caller]
pub fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let begun = std::time::Instant::now();
    while !holds() {
        assert!(begun.elapsed().as_secs() < 120, "never happened: {what}");
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
}
