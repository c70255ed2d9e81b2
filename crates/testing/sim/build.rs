//! Declares the flag that `world.rs` tests, so that the compiler does not take it for a misspelling.

fn main() {
    println!("cargo::rustc-check-cfg=cfg(tokio_unstable)");
    println!("cargo::rerun-if-changed=build.rs");
}
