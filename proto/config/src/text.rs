//! Text helpers: prefix and percentage parsing, spelling suggestions and excerpts.

use std::borrow::Cow;
use std::net::IpAddr;

use ipnet::IpNet;

/// Parses an IP prefix. A bare address is read as a host prefix.
pub(crate) fn parse_prefix(text: &str) -> Option<IpNet> {
    let host = || text.parse::<IpAddr>().ok().map(IpNet::from);
    text.parse().ok().or_else(host)
}

pub(crate) const MAX_EXCERPT_CHARS: usize = 80;

/// Returns `text`, truncated with an ellipsis if it is too long to quote.
pub(crate) fn excerpt(text: &str) -> Cow<'_, str> {
    if crate::secrets::is_private_key(text) {
        return crate::secrets::SECRET_MASK.into();
    }
    let end = text.char_indices().nth(MAX_EXCERPT_CHARS);
    match end.and_then(|(end, _)| text.get(..end)) {
        Some(beginning) => Cow::Owned(format!("{beginning}…")),
        None => Cow::Borrowed(text),
    }
}

/// Finds the word in `known` that is closest to the misspelt `typed`, if any is close enough.
pub fn closest_match<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    // No keyword or name is this long, and the comparison takes quadratic time.
    if typed.chars().count() > 64 {
        return None;
    }
    // A suggestion at a larger edit distance would be misleading.
    let limit = typed.chars().count().div_ceil(3).clamp(1, 4);
    known
        .into_iter()
        // The edit distance is at least the difference in length.
        .filter(|word| word.len().abs_diff(typed.len()) <= 4 * limit)
        .map(|word| (strsim::levenshtein(typed, word), word))
        .filter(|(distance, _)| *distance <= limit)
        .min()
        .map(|(_, word)| word)
}

/// Parses a percentage into hundredths of a percent: `0.5` gives 50.
pub(crate) fn parse_percentage(text: &str) -> Option<u16> {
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
    fn excerpt_is_truncated_after_80_characters() {
        let short = "é".repeat(MAX_EXCERPT_CHARS);
        assert_eq!(excerpt(&short), short);
        assert_eq!(excerpt(&format!("{short}x")), format!("{short}…"));
    }

    #[test]
    fn typo_gets_a_suggestion_and_unrelated_word_does_not() {
        let known = ["vrid", "priority", "advertisement-interval"];
        assert_eq!(closest_match("prioirty", known), Some("priority"));
        assert_eq!(
            closest_match("advertisment-intervall", known),
            Some("advertisement-interval")
        );
        assert_eq!(closest_match("banana", known), None);
    }
}
