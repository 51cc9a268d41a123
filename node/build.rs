//! Sets `TANDEM_VERSION`, the text of `tandem --version`: the package version and the commit.
//!
//! The commit is `HEAD`, whether or not the checkout has uncommitted edits. A `dev` build names none, because each
//! commit would then recompile this package and its end-to-end tests.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

/// `git archive` replaces the placeholder in this file with the commit.
const ARCHIVE_COMMIT_FILE: &str = "archive-commit.txt";
const COMMIT_DIGITS: usize = 8;

fn main() {
    println!("cargo::rerun-if-changed={ARCHIVE_COMMIT_FILE}");
    let source = if env::var("PROFILE").is_ok_and(|profile| profile == "debug") {
        "dev build".to_owned()
    } else {
        archive_commit()
            .or_else(checkout_commit)
            .unwrap_or_else(|| "unknown commit".to_owned())
    };
    let version = env::var("CARGO_PKG_VERSION").unwrap_or_default();
    println!("cargo::rustc-env=TANDEM_VERSION={version} ({source})");
}

fn archive_commit() -> Option<String> {
    abbreviate(&fs::read_to_string(ARCHIVE_COMMIT_FILE).ok()?)
}

fn checkout_commit() -> Option<String> {
    for name in ["HEAD", "refs/heads", "packed-refs", "reftable"] {
        let path = rev_parse(&["--git-path", name])?;
        // Cargo treats a missing file as changed in every build.
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    abbreviate(&rev_parse(&["HEAD"])?)
}

fn rev_parse(arguments: &[&str]) -> Option<String> {
    // Without `--git-dir`, git would also find another project's repository in a parent directory.
    let output = Command::new("git")
        .args(["--git-dir=../.git", "rev-parse"])
        .args(arguments)
        .output()
        .ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

fn abbreviate(hash: &str) -> Option<String> {
    hash.get(..COMMIT_DIGITS)
        .filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
        .map(str::to_owned)
}
