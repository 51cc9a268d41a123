//! Fuzzes configurations with arbitrary text and keyword sequences: accepted input round-trips, and rejected
//! input has a short reason.

use std::sync::LazyLock;

use config::schema::walk;
use config::{Problem, parse, parse_and_validate_with_counts, render};

/// The maximum length of a problem's path, which is bounded because each of its tokens is truncated.
const MAX_PROBLEM_PATH_CHARS: usize = 1_000;

/// Typical leaf values, and the delimiters of tokens, lines and blocks.
const SAMPLE_TOKENS: &[&str] = &[
    "\n",
    "\n",
    "\n    ",
    "exit\n",
    "config ",
    "authority ",
    "\"",
    "#",
    "\\",
    "a",
    "b",
    "10",
    "255",
    "true",
    "false",
    "192.0.2.1",
    "192.0.2.0/24",
    "2001:db8::1",
    "2001:db8::/32",
    "tcp",
    "lan",
];

/// Runs the configuration fuzz target on one input.
pub fn run(data: &[u8]) {
    let Some((choice, data)) = data.split_first() else {
        return;
    };
    let text = if choice & 1 == 0 {
        String::from_utf8_lossy(data).into_owned()
    } else {
        tokens_from_bytes(data)
    };
    let (valid, problems) = parse_and_validate_with_counts(&text);
    assert_eq!(valid.is_none(), problems.error_count() > 0);
    if let Ok(candidate) = parse(&text) {
        let shown = render(&candidate);
        assert_eq!(parse(&shown).as_ref(), Ok(&candidate), "{shown}");
        assert!(
            parse(&shown).is_ok_and(|it| it.is_identical_to(&candidate)),
            "{shown}"
        );
        assert_eq!(candidate.validate().ok(), valid);
    }
    assert_eq!(
        problems.listed().len() + problems.omitted_problem_count(),
        problems.error_count() + problems.warning_count()
    );
    for problem in problems.listed() {
        assert!(is_well_formed_problem(problem), "{problem}");
    }
}

fn is_well_formed_problem(problem: &Problem) -> bool {
    let value = problem.value.as_deref().unwrap_or_default();
    let is_explained = !problem.reason.is_empty() && !problem.suggested_fix.is_empty();
    is_explained
        && value.chars().count() <= 81
        && problem.path.chars().count() <= MAX_PROBLEM_PATH_CHARS
}

/// Builds a configuration text in which each byte of `data` selects a schema keyword or one of `SAMPLE_TOKENS`.
fn tokens_from_bytes(data: &[u8]) -> String {
    let mut text = String::new();
    for byte in data {
        let byte = usize::from(*byte);
        let word = SAMPLE_TOKENS
            .get(byte)
            .or_else(|| SCHEMA_KEYWORDS.get(byte - SAMPLE_TOKENS.len()));
        text.push_str(word.copied().unwrap_or("\n"));
        text.push(' ');
    }
    text
}

/// Every keyword of the schema, in schema order.
static SCHEMA_KEYWORDS: LazyLock<Vec<&str>> =
    LazyLock::new(|| walk().map(|place| place.item.name()).collect());
