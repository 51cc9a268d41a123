//! Escapes the characters with which stored text could control the operator's terminal.

use std::borrow::Cow;
use std::fmt::Write as _;

/// Replaces control characters and bidirectional overrides with `\uXXXX`, which JSON reads as the same character.
///
/// Tabs and line ends are kept. Other ASCII white space becomes a space, so that it still separates the words of a
/// configuration.
pub(crate) fn escape_controls(text: &str) -> Cow<'_, str> {
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }
    let (mut out, mut letters) = (String::with_capacity(text.len()), text.chars().peekable());
    while let Some(c) = letters.next() {
        match c {
            '\r' if letters.peek() == Some(&'\n') => out.push(c),
            '\r' | '\u{b}' | '\u{c}' => out.push(' '),
            _ if needs_escape(c) => {
                let _infallible = write!(out, "\\u{:04x}", u32::from(c));
            }
            _ => out.push(c),
        }
    }
    Cow::Owned(out)
}

fn needs_escape(c: char) -> bool {
    c.is_control() && !matches!(c, '\t' | '\n')
        || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped_and_other_text_is_unchanged() {
        assert_eq!(escape_controls("größe\t1\r\n"), "größe\t1\r\n");
        assert_eq!(
            escape_controls("# \u{1b}[2J\u{9b}1m\u{7}\u{7f}\u{202e}a\rb\n"),
            "# \\u001b[2J\\u009b1m\\u0007\\u007f\\u202ea b\n"
        );
    }

    #[test]
    fn escaping_control_characters_preserves_json_string_values() {
        for message in ('\0'..='\u{a0}').chain(['\u{202e}']) {
            let value = format!("\\{message}");
            let json = serde_json::to_string(&value).unwrap();
            let shown = escape_controls(&json);
            assert!(!shown.contains(char::is_control), "{shown:?}");
            assert_eq!(serde_json::from_str::<String>(&shown).unwrap(), value);
        }
    }
}
