//! Generates the messages of `proto/sessions.proto`, without `protoc`.

use std::path::Path;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Read at run time, because clones that share a target folder also share this program.
    let package = std::env::var_os("CARGO_MANIFEST_DIR").ok_or("cargo sets CARGO_MANIFEST_DIR")?;
    let folder = Path::new(&package).join("../../proto");
    let file = folder.join("sessions.proto");
    println!("cargo::rerun-if-changed={}", file.display());
    tonic_prost_build::configure().compile_fds(protox::compile([file], [folder])?)?;
    Ok(())
}
