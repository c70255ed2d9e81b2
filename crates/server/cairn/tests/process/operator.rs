//! Runs shell commands, such as those of the manual, against a node.

use std::process::Command;

use tempfile::TempDir;

use super::Node;

/// A node, and a shell in a scratch folder whose commands connect to it.
pub struct Operator {
    pub node: Node,
    pub folder: TempDir,
}

impl Operator {
    pub fn new() -> Operator {
        let folder = tempfile::tempdir().unwrap();
        let external = folder.path().join("external");
        std::fs::create_dir(&external).unwrap();
        let node = Node::start(&folder.path().join("data"), &["--external-dir", external.to_str().unwrap()]);
        Operator { node, folder }
    }

    /// The standard output of a script, or its standard error if it fails.
    pub fn shell(&self, script: &str) -> Result<String, String> {
        let binary = super::binary();
        let binaries = binary.parent().unwrap();
        let path = format!("{}:{}", binaries.display(), std::env::var("PATH").unwrap_or_default());
        let (host, port) = self.node.sql.rsplit_once(':').unwrap();
        let variables =
            [("PATH", &*path), ("PGHOST", host), ("PGPORT", port), ("PGUSER", "root"), ("PGDATABASE", "cairn")];
        let mut shell = Command::new("bash");
        let output =
            shell.args(["-ec", script]).current_dir(&self.folder).env_clear().envs(variables).output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    #[track_caller]
    pub fn prints(&self, script: &str, expected: &str) {
        let output = self.shell(script).unwrap_or_else(|error| panic!("{script}: {error}"));
        assert!(output.contains(expected), "{script}: {output}");
    }

    #[track_caller]
    pub fn fails_with(&self, script: &str, expected: &str) -> String {
        let error = self.shell(script).expect_err(script);
        assert!(error.contains(expected), "{script}: {error}");
        error
    }
}

/// The `sh` and `sql` blocks of a page, as one shell script.
pub fn commands_of(page: &str) -> String {
    let command = |block: &str| match block.split_once('\n') {
        Some(("sh", commands)) => commands.to_owned(),
        Some(("sql", statements)) => format!("cairn sql <<'END'\n{statements}END\n"),
        _ => String::new(),
    };
    page.split("```").skip(1).step_by(2).map(command).collect()
}
