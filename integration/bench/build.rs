//! Passes the optimisation level and the profile to the benchmarks, which warn about a slow build and report the profile.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let level = std::env::var("OPT_LEVEL").unwrap_or_default();
    println!("cargo::rustc-env=TANDEM_OPT_LEVEL={level}");

    // Cargo names a custom profile only in this path: TARGET/PROFILE/build/PACKAGE/HASH/out.
    let output = std::env::var("OUT_DIR").unwrap_or_default();
    let profile = match output.rsplit('/').nth(4) {
        Some("debug") => "dev",
        name => name.unwrap_or("unknown"),
    };
    println!("cargo::rustc-env=TANDEM_PROFILE={profile}");
}
