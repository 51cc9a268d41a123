//! Text helpers: prefix and percentage parsing, spelling suggestions and excerpts.

use std::borrow::Cow;
use std::net::IpAddr;

use ipnet::IpNet;

/// A prefix, or an address alone as the prefix of one host.
pub(crate) fn prefix(text: &str) -> Option<IpNet> {
    let host = || text.parse::<IpAddr>().ok().map(IpNet::from);
    text.parse().ok().or_else(host)
}

/// Longest part of a text that problems repeat, in characters: enough to recognise it by.
pub(crate) const EXCERPT: usize = 80;

/// The text, or its beginning and a mark when it is long.
pub(crate) fn excerpt(text: &str) -> Cow<'_, str> {
    let end = text.char_indices().nth(EXCERPT).map(|(end, _)| end);
    match end.and_then(|end| text.get(..end)) {
        Some(beginning) => Cow::Owned(format!("{beginning}…")),
        None => Cow::Borrowed(text),
    }
}

/// The text without the byte order mark that some editors put before it: it is no part of what was typed.
pub(crate) fn without_mark(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text)
}

/// The known word that `typed` was probably meant to be.
pub fn nearest<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    // No keyword or name is this long, and the comparison takes quadratic time.
    if typed.chars().count() > 64 {
        return None;
    }
    // Beyond this many wrong letters a suggestion is a guess, and a guess misleads.
    let limit = typed.chars().count().div_ceil(3).clamp(1, 4);
    known
        .into_iter()
        // Each letter more or less is one step by itself.
        .filter(|word| word.len().abs_diff(typed.len()) <= 4 * limit)
        .map(|word| (strsim::levenshtein(typed, word), word))
        .filter(|(distance, _)| *distance <= limit)
        .min()
        .map(|(_, word)| word)
}

/// Hundredths of a percent: 50 of `0.5`.
pub(crate) fn percentage(text: &str) -> Option<u16> {
    let (whole, decimals) = text.split_once('.').unwrap_or((text, "0"));
    let is_number =
        |digits: &str| !digits.is_empty() && digits.bytes().all(|it| it.is_ascii_digit());
    let is_plain = is_number(whole) && is_number(decimals) && decimals.len() <= 2;
    let hundredths = format!("{whole}{decimals:0<2}").parse().ok();
    hundredths.filter(|hundredths| is_plain && *hundredths <= 10_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_repeated_up_to_80_characters() {
        let short = "é".repeat(EXCERPT);
        assert_eq!(excerpt(&short), short);
        assert_eq!(excerpt(&format!("{short}x")), format!("{short}…"));
    }

    #[test]
    fn a_slip_of_the_finger_is_recognised_and_a_stranger_is_not() {
        let known = ["vrid", "priority", "advertisement-interval"];
        assert_eq!(nearest("prioirty", known), Some("priority"));
        assert_eq!(
            nearest("advertisment-intervall", known),
            Some("advertisement-interval")
        );
        assert_eq!(nearest("banana", known), None);
    }
}
