//! Fuzzes the shell's `set` command: its edits apply, and both flat forms of the result reproduce it.

use config::edit::Path;
use config::{Candidate, parse, split_tokens};

/// Applies each line of `data` to an example configuration.
///
/// # Panics
/// If an error points outside its line, or a flat form differs.
pub fn run(data: &[u8]) {
    let mut candidate = parse(include_str!("../../examples/pair.conf")).unwrap();
    apply_lines(&mut candidate, &String::from_utf8_lossy(data));
    let flat = |verb| candidate.render_flat_at(&Path::default(), verb).unwrap();
    let mut pasted = Candidate::default();
    apply_lines(&mut pasted, &flat("set"));
    assert_eq!(pasted, candidate.with_secrets_masked());
    assert_eq!(parse(&flat("config")), Ok(pasted));
}

fn apply_lines(candidate: &mut Candidate, text: &str) {
    for tokens in text.lines().flat_map(split_tokens) {
        let words: Vec<_> = tokens.into_iter().map(|(word, _)| word).collect();
        match candidate.parse_set_line(&Path::default(), &words, 1) {
            Ok(line) => line
                .edits
                .iter()
                .try_for_each(|it| candidate.apply(it))
                .unwrap(),
            Err(error) => assert!(error.token_index <= words.len() && !error.reason.is_empty()),
        }
    }
}
