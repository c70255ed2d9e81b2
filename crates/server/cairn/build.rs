//! Finds the commit that `cairn --version` names. Only this crate reads it, so a new commit rebuilds no library.

use std::path::Path;
use std::process::Command;

/// What the binary is made from. Cargo runs this script in the crate's folder.
const SOURCES: [&str; 5] = ["../..", "../../../proto", "../../../.cargo", "../../../Cargo.toml", "../../../Cargo.lock"];

fn main() {
    // CAIRN_COMMIT is for builds without the repository, such as that of the container image.
    println!("cargo::rerun-if-env-changed=CAIRN_COMMIT");
    let given = std::env::var("CAIRN_COMMIT").ok().filter(|commit| !commit.is_empty());
    let commit = given.or_else(checked_out_commit).unwrap_or_else(|| "unknown commit".to_owned());
    println!("cargo::rustc-env=CAIRN_COMMIT={commit}");
}

/// The abbreviated hash, with `-dirty` if the sources differ from it.
fn checked_out_commit() -> Option<String> {
    SOURCES.into_iter().for_each(rerun_if_changed);
    // Sources that were merely unpacked inside another repository have no commit.
    git(&["ls-files", "--error-unmatch", "Cargo.toml"])?;
    for state in ["HEAD", "refs/heads", "reftable"] {
        rerun_if_changed(&git(&["rev-parse", "--git-path", state])?);
    }
    let commit = git(&["rev-parse", "--short=12", "HEAD"])?;
    let changes = git(&[&["status", "--porcelain", "--untracked-files=no", "--"], &SOURCES[..]].concat())?;
    Some(if changes.is_empty() { commit } else { format!("{commit}-dirty") })
}

/// Cargo would take a missing path for changed in every build.
fn rerun_if_changed(path: &str) {
    if Path::new(path).exists() {
        println!("cargo::rerun-if-changed={path}");
    }
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("--no-optional-locks").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
