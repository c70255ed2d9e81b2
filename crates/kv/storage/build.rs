//! Compiles the adapter to RocksDB's encrypted `Env`, and links the C++ runtime.
//!
//! The headers are those of `librocksdb-sys`, so a RocksDB that was built beforehand (`scripts/cargo`) must have its version.
//! The C++ standard and `NDEBUG` are as in that crate's build script. The adapter derives from RocksDB's classes, so the
//! library must not be compiled with `-fno-rtti`.

use std::path::Path;

const SOURCE: &str = "src/rocks/encrypted_env.cc";

fn main() {
    println!("cargo:rerun-if-changed={SOURCE}");
    let bindings = std::env::var_os("DEP_ROCKSDB_CARGO_MANIFEST_DIR").expect("librocksdb-sys names its folder");
    cc::Build::new()
        .cpp(true)
        .std("c++20")
        .define("NDEBUG", "1")
        .flag("-isystem")
        .flag(Path::new(&bindings).join("rocksdb/include"))
        .file(SOURCE)
        .compile("encrypted_env");
}
