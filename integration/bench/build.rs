//! Passes the optimisation level to the benchmarks, which warn about a slow build.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let level = std::env::var("OPT_LEVEL").unwrap_or_default();
    println!("cargo::rustc-env=TANDEM_OPT_LEVEL={level}");
}
