//! Generates the messages of this crate's files in `proto/`, without `protoc`.

use std::path::Path;

const FILES: [&str; 3] = ["changes.proto", "pieces.proto", "shuffle.proto"];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Read at run time, because clones that share a target folder also share this program.
    let package = std::env::var_os("CARGO_MANIFEST_DIR").ok_or("cargo sets CARGO_MANIFEST_DIR")?;
    let folder = Path::new(&package).join("../../../proto");
    let files = FILES.map(|name| folder.join(name));
    files.iter().for_each(|file| println!("cargo::rerun-if-changed={}", file.display()));
    tonic_prost_build::configure().compile_fds(protox::compile(files, [folder])?)?;
    Ok(())
}
