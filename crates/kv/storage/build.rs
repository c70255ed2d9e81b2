//! Names the C++ runtime for a static RocksDB that was built beforehand (`scripts/rocksdb`). A shared one brings its own.

fn main() {
    println!("cargo:rerun-if-env-changed=ROCKSDB_STATIC");
    if std::env::var_os("ROCKSDB_STATIC").is_some() {
        println!("cargo:rustc-link-lib=stdc++");
    }
}
