//! Reads past the settings of earlier releases that the schema no longer has.
//!
//! Stored configurations may still have them. The parser skips such a line, so rendering drops it, and validation
//! reports it as a warning.

use crate::candidate::Block;
use crate::problem::{Position, Problem};
use crate::schema::Branch;
use crate::schema::api::API;

struct RemovedLeaf {
    branch: &'static Branch,
    keyword: &'static str,
    /// What applies in its place.
    behaviour: &'static str,
}

static REMOVED_LEAVES: &[RemovedLeaf] = &[RemovedLeaf {
    branch: &API,
    keyword: "keep-node-certificate",
    behaviour: "the nodes serve the certificates that they share",
}];

/// The warning for `keyword` in `block`, if it is a removed setting.
pub(crate) fn warning(block: &Block, keyword: &str, at: Option<Position>) -> Option<Problem> {
    let removed = REMOVED_LEAVES.iter().find(|it| {
        core::ptr::eq(it.branch, block.branch) && it.keyword.eq_ignore_ascii_case(keyword)
    })?;
    let path = format!("{} {}", block.path, removed.keyword);
    let reason = format!(
        "this setting was removed and has no effect: {}",
        removed.behaviour
    );
    Some(Problem::error(at, path, reason, "delete the line"))
}

#[cfg(test)]
mod tests {
    use crate::{check, load_committed, parse, render};

    #[test]
    fn removed_setting_opens_with_a_warning_and_is_not_rendered() {
        let site = include_str!("../examples/pair.conf");
        let api = "config authority router pair system api";
        let clean = format!("{site}{api} port 8443\n");
        for lines in [
            format!("{api} keep-node-certificate false\n{api} port 8443\n"),
            format!("{api}\n  Keep-Node-Certificate true\n  port 8443\nexit\n"),
        ] {
            let stored = format!("{site}{lines}");
            let candidate = parse(&stored).unwrap();
            assert_eq!(render(&candidate), render(&parse(&clean).unwrap()));
            for valid in [
                load_committed(&stored),
                check(&stored),
                candidate.validate(),
            ] {
                let valid = valid.unwrap();
                assert_eq!(valid.routers(), check(&clean).unwrap().routers());
                let [warning] = valid.warnings() else {
                    panic!("{:?}", valid.warnings());
                };
                assert!(!warning.is_error() && warning.reason.contains("was removed"));
            }
        }
        let elsewhere = format!("{site}config authority keep-node-certificate true\n");
        assert!(parse(&elsewhere).is_err());
    }
}
