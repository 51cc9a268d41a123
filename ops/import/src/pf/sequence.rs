//! Sorts rules as OPNsense does. Moving a rule in its list changes its `sequence`, and not its place in the file.

use crate::source::Node;

/// Sorts by `sequence`, and equal ones by `uuid`. Rules without a sequence come last, and keep their order.
pub(super) fn sort_rules(mut rules: Vec<&Node>) -> Vec<&Node> {
    rules.sort_by_cached_key(|rule| {
        let sequence = rule.parse::<u32>("sequence");
        let key = sequence.map(|it| (it, natural_order_key(rule.text("uuid"))));
        (key.is_none(), key)
    });
    rules
}

/// The key of PHP's natural order, which compares runs of digits as numbers, or as fractions if one starts with 0.
fn natural_order_key(text: &str) -> Vec<(u8, usize, &[u8])> {
    let runs = text
        .as_bytes()
        .chunk_by(|a, b| a.is_ascii_digit() && b.is_ascii_digit());
    runs.map(|run| match run {
        [b'1'..=b'9', ..] => (b'0', run.len(), run),
        _ => (run.first().copied().unwrap_or_default(), 0, run),
    })
    .collect()
}
