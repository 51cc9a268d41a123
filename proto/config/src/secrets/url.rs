//! Masks what follows the host and port of a URL, because a provider's key can be anywhere in the path or query.

use std::borrow::Cow;

use super::{SECRET_MASK, SecretValue};
use crate::edit::{Change, Edit, Path};
use crate::schema::Kind;
use crate::schema::firewall::ADDRESS_SET;

/// The names of all URL leaves.
pub(super) const URL_KEYWORDS: [&str; 2] = ["url", "endpoint"];

/// Splits `url` into its origin and the rest; `None` if it does not start with a valid origin.
fn split_origin(url: &str) -> Option<(&str, &str)> {
    let host = url.find("://")? + "://".len();
    let end = url.get(host..)?.find(['/', '?']);
    let (origin, rest) = url.split_at(end.map_or(url.len(), |it| host + it));
    Kind::Origin.check(origin).ok().map(|()| (origin, rest))
}

/// What follows the mask in a masked `url`: nothing, or the name of the address-set from which it was cloned.
fn text_after_mask(url: &str) -> Option<&str> {
    let (_, rest) = split_origin(url)?;
    rest.strip_prefix('/')?.strip_prefix(SECRET_MASK)
}

pub(crate) fn is_masked_url(url: &str) -> bool {
    text_after_mask(url).is_some()
}

/// Returns `url` as it is displayed. One with user information, or without a valid origin, is masked as a whole.
pub fn mask_url(url: &str) -> Cow<'_, str> {
    let is_name = |it: &str| it.is_empty() || Kind::Name.check(it).is_ok();
    match split_origin(url) {
        Some((_, "" | "/")) => url.into(),
        Some(_) if text_after_mask(url).is_some_and(is_name) => url.into(),
        Some((origin, _)) => format!("{origin}/{SECRET_MASK}").into(),
        None => SECRET_MASK.into(),
    }
}

/// Returns `word`, which an error message quotes, masked if it looks like a URL.
pub(crate) fn mask_if_url(word: &str) -> Cow<'_, str> {
    if word.contains("://") {
        mask_url(word)
    } else {
        word.into()
    }
}

pub(super) fn is_url_keyword(word: &str) -> bool {
    URL_KEYWORDS.iter().any(|it| it.eq_ignore_ascii_case(word))
}

/// Masks each URL in `comment` that follows the name of a URL leaf, since it may be a commented-out setting.
pub(super) fn mask_urls_in_comment(comment: &str) -> String {
    let (mut out, mut previous) = (String::new(), "");
    for piece in comment.split_inclusive(char::is_whitespace) {
        let word = piece.trim_end().trim_start_matches('#').trim_matches('"');
        if is_url_keyword(previous) && word.contains("://") {
            out.push_str(&piece.replacen(word, &mask_url(word), 1));
        } else {
            out.push_str(piece);
        }
        if !word.is_empty() {
            previous = word;
        }
    }
    out
}

/// Appends the name of the cloned address-set `source` to the masked URL among the `changes` that create its clone.
pub(crate) fn name_source_of_masked_url(changes: &mut [Change], source: &Path) {
    let Some(name) = address_set_name(source) else {
        return;
    };
    for change in changes {
        if let Edit::Set(_, leaf, url) = &mut change.edit
            && leaf.kind.is_url()
            && text_after_mask(url) == Some("")
        {
            url.push_str(name);
        }
    }
}

fn address_set_name(path: &Path) -> Option<&String> {
    let last = path.steps().last();
    last.filter(|it| core::ptr::eq(it.branch, &raw const ADDRESS_SET))?
        .keys
        .first()
}

/// The `stored` URL that the `masked` one of the `submitted` values stands for. It has the same origin, so that a key
/// cannot be sent to another server. It is that of the cloned set, that at the same path, or the only one that is gone.
pub(super) fn stored_url<'a>(
    masked: &SecretValue,
    submitted: &[SecretValue],
    stored: &'a [SecretValue],
) -> Option<&'a SecretValue> {
    let (origin, _) = split_origin(&masked.word.text)?;
    let candidates = || {
        let same_leaf = stored
            .iter()
            .filter(|it| core::ptr::eq(it.leaf, masked.leaf));
        same_leaf.filter(|it| split_origin(&it.word.text).is_some_and(|(it, _)| it == origin))
    };
    let source = text_after_mask(&masked.word.text)?;
    if !source.is_empty() {
        return candidates().find(|it| address_set_name(&it.path).is_some_and(|it| it == source));
    }
    let same_path = candidates().find(|it| it.leaf_path == masked.leaf_path);
    same_path.or_else(|| {
        let mut gone =
            candidates().filter(|old| submitted.iter().all(|it| it.leaf_path != old.leaf_path));
        gone.next().filter(|_| gone.next().is_none())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::{Item, walk};
    use crate::secrets::{mask_secrets, replace_masks_with_dummy_secrets, unmask_secrets};

    const PAIR: &str = include_str!("../../examples/pair.conf");
    const LISTS: &str = "config authority address-set a url \"https://lists.example/x?key=canary1\" # daily\n\
        config authority address-set b url https://lists.example/canary2/x\n\
        config authority address-set b description \"url https://docs.example/page\"\n\
        config authority router pair system opentelemetry endpoint https://noc.example:4318/canary3\n";

    fn config() -> String {
        [PAIR, LISTS].concat()
    }

    #[test]
    fn url_keyword_list_covers_the_schemas_url_leaves() {
        for place in walk() {
            if let Item::Leaf(leaf) = place.item {
                assert!(
                    !leaf.kind.is_url() || is_url_keyword(leaf.name),
                    "{}",
                    place.path
                );
            }
        }
    }

    #[test]
    fn only_a_valid_origin_is_displayed() {
        for (url, shown) in [
            ("http://192.0.2.50:4318", "http://192.0.2.50:4318"),
            ("https://[2001:db8::1]/k", "https://[2001:db8::1]/(hidden)"),
            ("https://a.example?k", "https://a.example/(hidden)"),
            ("https://a.example/(hidden)?k", "https://a.example/(hidden)"),
            ("https://me:k/k@a.example/", "(hidden)"),
            ("a.example/k", "(hidden)"),
        ] {
            assert_eq!(mask_url(url), shown);
            assert_eq!(mask_url(shown), shown);
        }
    }

    #[test]
    fn masked_text_has_no_key_and_is_restored_unchanged() {
        let masked = mask_secrets(&config());
        assert!(!masked.contains("canary") && masked.contains("https://lists.example/(hidden)"));
        assert_eq!(unmask_secrets(&masked, &config()), config());
        assert!(crate::check(&replace_masks_with_dummy_secrets(&masked)).is_ok());
        assert!(format!("{:?}", crate::check(&masked)).contains("its path is hidden"));
        let comment = mask_secrets("#  url \"http://a.example/canary\" until May\n");
        assert_eq!(comment, "#  url \"http://a.example/(hidden)\" until May\n");
    }

    #[test]
    fn differences_and_errors_have_no_key() {
        let [old, new] = [PAIR, &config()].map(|it| crate::parse(it).unwrap());
        let changes = crate::edit::diff(&old, &new);
        let lines: Vec<_> = changes.iter().map(|it| it.edit.to_string()).collect();
        let wrong = "config authority address-set a url https://me:canary@lists.example/\n\
            config authority address-set c url https://lists.example/canary#x\n\
            config authority address-set d https://lists.example/canary\n\
            config authority address-set e url=https://lists.example/canary\n\
            config authority address-set f url x https://lists.example/canary\n";
        let problems = crate::check(&(config() + wrong)).unwrap_err();
        let shown = format!("{lines:?} {problems:?}");
        assert!(!shown.contains("canary"), "{shown}");
    }

    #[test]
    fn url_follows_a_clone_and_a_new_name_but_not_a_new_server() {
        let masked = mask_secrets(&config());
        let restored = |text: &str| unmask_secrets(text, &config());
        let rename = |it: &str| it.replace("address-set a ", "address-set c ");
        assert_eq!(restored(&rename(&masked)), rename(&config()));
        let moved = restored(&masked.replace("lists.example", "other.example"));
        assert!(!moved.contains("canary1") && !moved.contains("canary2"));

        let mut candidate = crate::parse(&masked).unwrap();
        let source = Edit::read("authority address-set b").unwrap();
        candidate
            .copy_entry(source.path(), vec!["c".into()])
            .unwrap();
        let valid =
            crate::check(&restored(&crate::render(&candidate.with_secrets_masked()))).unwrap();
        let sets = &valid.authority().firewall.address_sets;
        assert_eq!(
            sets[2].url.as_deref(),
            Some("https://lists.example/canary2/x")
        );
    }
}
