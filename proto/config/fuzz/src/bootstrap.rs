//! Fuzzes `node.toml` with arbitrary text and mutated examples: accepted input meets its type's invariants,
//! and rejected input has a reason.

use std::path::Path;

use config::bootstrap::{MemberKind, read};
use config::check;

const EXAMPLE_NODE_TOML: &str = include_str!("../../examples/node.toml");
const EXAMPLE_SITE_CONF: &str = include_str!("../../examples/site.conf");

/// Runs the `node.toml` fuzz target on one input.
pub fn run(data: &[u8]) {
    let Some((choice, data)) = data.split_first() else {
        return;
    };
    let text = if choice & 1 == 0 {
        String::from_utf8_lossy(data).into_owned()
    } else {
        mutate_example(data)
    };
    match read(&text) {
        Ok(bootstrap) => {
            let bootstrap = bootstrap.resolve_paths(Path::new("/etc/tandem"));
            let nodes = |kind| {
                bootstrap
                    .members
                    .iter()
                    .filter(|member| member.kind == kind)
                    .count()
            };
            assert!(bootstrap.local_member().is_some());
            assert!(nodes(MemberKind::Node) <= 2 && nodes(MemberKind::Witness) <= 1);
            assert!(
                bootstrap
                    .members
                    .iter()
                    .all(|member| !member.addresses.is_empty())
            );
            // `tandem cluster init` writes the HA links before the peer has joined.
            if bootstrap.is_witness() || bootstrap.peer().is_some() {
                assert_eq!(bootstrap.ha_links.is_empty(), bootstrap.is_witness());
            }
            if let Ok(site) = check(EXAMPLE_SITE_CONF) {
                let _problems = bootstrap.mismatches_with_config(&site);
            }
        }
        Err(problems) => {
            assert!(!problems.is_empty());
            for problem in problems {
                assert!(problem.is_error() && !problem.reason.is_empty());
            }
        }
    }
}

/// Replaces part of the example file. `data` gives a 16-bit offset, the number of bytes to remove, and the bytes to
/// insert.
fn mutate_example(data: &[u8]) -> String {
    let Some(([from_high, from_low, count], with)) = data.split_first_chunk() else {
        return EXAMPLE_NODE_TOML.to_owned();
    };
    let from = usize::from(u16::from_be_bytes([*from_high, *from_low])) % EXAMPLE_NODE_TOML.len();
    let bytes = EXAMPLE_NODE_TOML.as_bytes();
    let (before, after) = bytes.split_at(from);
    let after = after.get(usize::from(*count)..).unwrap_or_default();
    String::from_utf8_lossy(&[before, with, after].concat()).into_owned()
}
