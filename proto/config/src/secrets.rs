//! Masks secrets in displayed configurations. A submitted mask keeps the stored secret.
//!
//! Text is edited in place to preserve layout and comments.

mod url;

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::candidate::{Block, Candidate, LocatedText};
use crate::edit::Path;
use crate::grammar::{parse_lenient, quote, split_tokens};
use crate::schema::{Item, Kind, Leaf};
use crate::text_file::decode;

pub use url::mask_url;
pub(crate) use url::{is_masked_url, mask_if_url, name_source_of_masked_url};

/// The mask that is displayed instead of a secret. No leaf accepts it as a value.
pub const SECRET_MASK: &str = "(hidden)";

/// The length of the shortest private key in PKCS #8 and base64.
const MIN_KEY_CHARS: usize = 64;

/// Whether `word` is a private key, which people also paste where its public part belongs.
pub(crate) fn is_private_key(word: &str) -> bool {
    word.len() >= MIN_KEY_CHARS
        && (word.contains("AGE-SECRET-KEY-") || Kind::CertificateKey.check(word).is_ok())
}

/// Whether `text`, which may be any shell input, might contain a secret.
pub fn may_contain_secret(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    text.contains(crate::invitation::TOKEN_PREFIX)
        || text.contains("://")
        || text.contains(" url ")
        || text.split_whitespace().any(|it| it.len() >= MIN_KEY_CHARS)
        || SECRET_KEYWORDS.iter().any(|word| text.contains(word))
}

fn is_secret_keyword(keyword: &str) -> bool {
    SECRET_KEYWORDS
        .iter()
        .any(|it| it.eq_ignore_ascii_case(keyword))
}

impl Candidate {
    /// Returns a copy with each secret replaced by the mask.
    #[must_use]
    pub fn with_secrets_masked(&self) -> Self {
        self.map_secrets(|found| Some(mask_if_secret(found.leaf, &found.word.text).into_owned()))
    }

    /// Returns a copy with each mask replaced by a well-formed dummy value; see [`replace_masks_with_dummy_secrets`].
    #[must_use]
    pub fn with_dummy_secrets(&self) -> Self {
        self.map_secrets(|found| found.is_masked().then(|| found.dummy()))
    }

    fn map_secrets(&self, replacement: impl Fn(&SecretValue) -> Option<String>) -> Self {
        let mut copy = self.clone();
        for found in secrets_of(self) {
            if let Some(text) = replacement(&found) {
                let block = copy.find_or_create(found.path.steps());
                block.remove_leaf_values(found.leaf, |old| old == found.word.text);
                let at = found.word.at;
                block.add_value(found.leaf, LocatedText { text, at });
            }
        }
        copy
    }
}

/// Returns `text` with each secret replaced by the mask.
pub fn mask_secrets(text: &str) -> String {
    if !may_contain_secret(text) {
        return text.to_owned();
    }
    // The tree records only the first position of a value, but a line may be repeated.
    let secrets = secrets_in_text(text).into_iter();
    let values: Vec<_> = secrets.map(|found| found.word.text).collect();
    let live = replace_last_token_of_lines(text, |_, line| {
        let mut tokens = line.split_whitespace();
        let is_keyword = |word| is_secret_keyword(word) || url::is_url_keyword(word);
        if !tokens.any(|word| is_keyword(word.trim_matches('"'))) {
            return None;
        }
        let words = split_tokens(line).ok()?;
        let [(leaf, _), (value, _)] = words.last_chunk::<2>()?;
        if url::is_url_keyword(leaf) && value.contains("://") {
            return Some(mask_url(value).into_owned());
        }
        (is_secret_keyword(leaf) && values.contains(value)).then(|| SECRET_MASK.to_owned())
    });
    let lines = live.split_inclusive('\n');
    lines.map(mask_secret_in_comment).collect()
}

/// Masks the rest of a comment after the name of a secret leaf, since it may be a commented-out secret. The result
/// never depends on a secret's value; otherwise a user who can commit comments could test thousands of guesses at once.
fn mask_secret_in_comment(line: &str) -> String {
    if !line.contains('#') {
        return line.to_owned();
    }
    let words = split_tokens(line).ok();
    let is_start = |(at, _): &(usize, &str)| split_tokens(line.split_at(*at).0).ok() == words;
    let Some((start, _)) = line.match_indices('#').find(is_start) else {
        return line.to_owned();
    };
    let (setting, comment) = line.split_at(start);
    let line = &(setting.to_owned() + &url::mask_urls_in_comment(comment));
    let comment = line.split_at(start).1;
    let mut end = start;
    for word in comment.split_inclusive([' ', '\t']) {
        end += word.len();
        let (before, rest) = line.split_at(end);
        if is_secret_keyword(word.trim_start_matches('#').trim_end()) && !rest.trim().is_empty() {
            return format!("{before}{SECRET_MASK}\n");
        }
    }
    line.clone()
}

/// Replaces each mask in `text` with the secret at the same path in `from`. A mask without such a secret stays, and
/// fails validation.
pub fn unmask_secrets(text: &str, from: &str) -> String {
    if !text.contains(SECRET_MASK) {
        return text.to_owned();
    }
    let stored = secrets_in_text(from);
    let known: BTreeMap<_, _> = stored.iter().map(|it| (&it.leaf_path, it)).collect();
    replace_secret_masks(text, |found, all| {
        let secret = if found.word.text == SECRET_MASK {
            known.get(&found.leaf_path).copied()
        } else {
            url::stored_url(found, all, &stored)
        };
        secret.map(|it| it.word.text.clone())
    })
}

/// Replaces each mask in `text` with a well-formed dummy value, so that the rest can be validated without the secrets.
pub fn replace_masks_with_dummy_secrets(text: &str) -> String {
    if !text.contains(SECRET_MASK) {
        return text.to_owned();
    }
    replace_secret_masks(text, |found, _| Some(found.dummy()))
}

pub(crate) fn dummy_secret(leaf: &Leaf) -> String {
    if matches!(leaf.kind, Kind::PrivateKey) {
        return crate::key_pair::PrivateKey::from_bytes([0; 32]).to_base64();
    }
    if matches!(leaf.kind, Kind::CertificateKey) {
        return crate::schema::kind::tunnel::DUMMY_CERTIFICATE_KEY.to_owned();
    }
    if matches!(leaf.kind, Kind::StaticKey) {
        return "00".repeat(crate::schema::kind::tunnel::STATIC_KEY_LEN);
    }
    if matches!(leaf.kind, Kind::TotpSecret) {
        return "A".repeat(32);
    }
    let method = if let Kind::Hash(method) = leaf.kind {
        method
    } else {
        ""
    };
    format!("{method}{}", "0".repeat(64))
}

pub(crate) fn mask_if_secret<'a>(leaf: &Leaf, value: &'a str) -> Cow<'a, str> {
    if leaf.kind.is_secret() {
        SECRET_MASK.into()
    } else if leaf.kind.is_url() {
        mask_url(value)
    } else {
        value.into()
    }
}

/// The names of all secret leaves. Text without any of them need not be parsed.
const SECRET_KEYWORDS: &[&str] = &[
    "secret",
    "password",
    "auth-password",
    "password-hash",
    "key-hash",
    "private-key",
    "pre-shared-key",
    "v2c-community",
    "authentication-password",
    "privacy-password",
    "totp-secret",
    "bind-password",
    "client-secret",
    "tls-key",
];

struct SecretValue {
    path: Path,
    leaf_path: String,
    leaf: &'static Leaf,
    word: LocatedText,
}

impl SecretValue {
    fn is_masked(&self) -> bool {
        self.word.text == SECRET_MASK || self.leaf.kind.is_url() && is_masked_url(&self.word.text)
    }

    /// A well-formed value in place of this masked one.
    fn dummy(&self) -> String {
        match self.word.text.as_str() {
            SECRET_MASK if self.leaf.kind.is_url() => "https://hidden.invalid".to_owned(),
            SECRET_MASK => dummy_secret(self.leaf),
            url => url.replacen(SECRET_MASK, "hidden", 1),
        }
    }
}

/// Replaces each mask in `text` with the result of `value`, which also gets all secrets of the text.
fn replace_secret_masks(
    text: &str,
    value: impl Fn(&SecretValue, &[SecretValue]) -> Option<String>,
) -> String {
    let secrets = secrets_in_text(text);
    let masks = secrets.iter().filter(|found| found.is_masked());
    let values = masks.filter_map(|found| Some((found.word.at?.line, value(found, &secrets)?)));
    let values: BTreeMap<_, _> = values.collect();
    replace_last_token_of_lines(text, |line, _| values.get(&line).cloned())
}

/// On each line for which `value` returns a replacement, substitutes it for the last word and anything after it.
/// A URL keeps its quotes and its comment.
fn replace_last_token_of_lines(text: &str, value: impl Fn(u32, &str) -> Option<String>) -> String {
    let mut out = String::with_capacity(text.len());
    for (number, line) in (1..).zip(decode(text).split_inclusive('\n')) {
        match value(number, line).and_then(|value| Some((value, split_tokens(line).ok()?.pop()?))) {
            Some((value, (old, _))) if old.contains("://") && line.contains(&old) => {
                let is_quoted = line.contains(&format!("\"{old}\""));
                let value = if is_quoted { value } else { quote(&value) };
                out.push_str(&line.replacen(&old, &value, 1));
            }
            Some((value, (_, column))) => {
                out.extend((1..column).zip(line.chars()).map(|(_, letter)| letter));
                out.push_str(&quote(&value));
                out.push('\n');
            }
            None => out.push_str(line),
        }
    }
    out
}

fn secrets_in_text(text: &str) -> Vec<SecretValue> {
    secrets_of(&parse_lenient(text).0)
}

fn secrets_of(candidate: &Candidate) -> Vec<SecretValue> {
    let mut found = Vec::new();
    collect_secrets(&candidate.config, &Path::default, &mut found);
    found
}

/// Appends all secrets in and below `block` to `found`. `path` is computed lazily because few blocks have a secret.
fn collect_secrets(block: &Block, path: &dyn Fn() -> Path, found: &mut Vec<SecretValue>) {
    for item in block.branch.items {
        match *item {
            Item::Leaf(leaf) if leaf.kind.is_secret() || leaf.kind.is_url() => {
                found.extend(block.leaf_values(leaf).map(|word| SecretValue {
                    path: path(),
                    leaf_path: format!("{} {}", path(), leaf.name),
                    leaf,
                    word: word.clone(),
                }));
            }
            Item::Leaf(_) => {}
            Item::Branch(branch) => {
                for inner in block.blocks(branch) {
                    collect_secrets(inner, &|| path().child(inner), found);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::walk;

    const CONFIG_WITH_SECRETS: &str = "# ours\nconfig authority security s key 1 secret  \"one#1\" # of May\n\
        config authority security s key 1 secret one#1\nconfig authority tenant secret\n";

    #[test]
    fn secret_keyword_list_matches_the_schemas_secret_leaves() {
        for place in walk() {
            if let Item::Leaf(leaf) = place.item {
                assert_eq!(
                    leaf.kind.is_secret(),
                    SECRET_KEYWORDS.contains(&leaf.name),
                    "{}",
                    place.path
                );
            }
        }
    }

    #[test]
    fn every_occurrence_of_a_secret_is_masked_and_other_text_is_kept() {
        let hidden = "# ours\nconfig authority security s key 1 secret  (hidden)\n\
            config authority security s key 1 secret (hidden)\nconfig authority tenant secret\n";
        assert_eq!(mask_secrets(CONFIG_WITH_SECRETS), hidden);
    }

    #[test]
    fn comments_are_masked_by_keyword_and_never_by_secret_value() {
        let kept = "config authority name \"a # secret b\" # is it one#1?\n# no secret\n";
        let former = "# # was: key 2 secret \"öld one\" (May)\n#auth-password\tx\n";
        let hidden = "# # was: key 2 secret (hidden)\n#auth-password\t(hidden)\n";
        assert_eq!(
            mask_secrets(&[CONFIG_WITH_SECRETS, kept, former].concat()),
            mask_secrets(CONFIG_WITH_SECRETS) + kept + hidden
        );
    }

    #[test]
    fn mask_is_restored_only_from_the_secret_at_the_same_path() {
        let text = "config authority security s key 1 secret (hidden)\nconfig authority security s key 2 secret (hidden)\n";
        assert_eq!(
            unmask_secrets(text, CONFIG_WITH_SECRETS),
            text.replacen(SECRET_MASK, "one#1", 1)
        );
        assert!(Kind::Password.check(SECRET_MASK).is_err());
    }

    #[test]
    fn import_placeholder_is_reported_without_showing_its_value() {
        let problems =
            crate::check("config authority security s key 1 secret \"SUPPLY: canary\"\n")
                .unwrap_err();
        let text = format!("{problems:?}");
        assert!(
            text.contains("placeholder") && !text.contains("canary"),
            "{text}"
        );
    }

    #[test]
    fn error_messages_never_contain_a_secret() {
        let text = "config authority security s key 1 secret canary?\nconfig authority security s key 1 secret canary2\n\
            config authority security s key 2 secret my canary\n\
            config authority security s key 3 secret=canary\nconfig authority security s key 4 canary\n";
        let problems = crate::check(text).unwrap_err();
        assert_eq!(problems.len(), 5, "{problems:?}");
        assert!(!format!("{problems:?}").contains("canary"), "{problems:?}");
    }
}
