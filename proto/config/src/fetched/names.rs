//! Parses a downloaded list of domains.
//!
//! Each domain is kept as a 128-bit key, so that the nodes store and exchange the list like one of addresses.

use std::net::IpAddr;

use md5::{Digest as _, Md5};

use crate::schema::Kind;

/// The maximum number of domains in one list.
pub const MAX_LIST_DOMAINS: usize = 2_000_000;

/// The names that hosts files give to the machine itself, besides those without a dot.
const OWN_HOST_NAMES: [&str; 1] = ["localhost.localdomain"];

/// Why a downloaded list of domains is rejected.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum NameListError {
    /// The list has more than [`MAX_LIST_DOMAINS`] domains.
    #[error("the list has more than {MAX_LIST_DOMAINS} domains")]
    TooManyDomains,
    /// The list has neither a domain nor a comment.
    #[error("the list is blank")]
    Blank,
    /// The download starts with an HTML or XML tag.
    #[error("the server sent an HTML or XML page instead of a list")]
    Markup,
    /// At least half of the lines are invalid; the first has this number.
    #[error("most lines have no domain; the first is line {0}")]
    Invalid(usize),
}

/// The key of a `domain` in lower case and without a trailing dot.
pub fn domain_key(domain: &str) -> u128 {
    u128::from_be_bytes(Md5::digest(domain).into())
}

/// Returns the key of each domain in `text`, and the number of invalid lines.
pub fn parse_names(text: &str) -> Result<(Vec<u128>, usize), NameListError> {
    match text.trim_start().chars().next() {
        None => return Err(NameListError::Blank),
        Some('<') => return Err(NameListError::Markup),
        Some(_) => {}
    }
    let (mut keys, mut lower) = (Vec::new(), String::new());
    let (mut invalid_lines, mut first_invalid) = (0, None);
    for (line, number) in text
        .lines()
        .zip(1..)
        .flat_map(|(line, number)| line.split('\r').map(move |it| (it, number)))
    {
        let mut words = line
            .split_ascii_whitespace()
            .take_while(|it| !it.starts_with(['#', '!', ';', '[']))
            .peekable();
        let is_hosts_line = words
            .next_if(|it| {
                it.split('%')
                    .next()
                    .is_some_and(|it| it.parse::<IpAddr>().is_ok())
            })
            .is_some();
        let mut is_valid = !is_hosts_line || words.peek().is_some();
        while let Some(word) = words.next() {
            if is_hosts_line
                && (!word.contains('.') || OWN_HOST_NAMES.contains(&word) || word == "0.0.0.0")
            {
                continue;
            }
            let Some(domain) = domain_in(word).filter(|_| is_hosts_line || words.peek().is_none())
            else {
                is_valid = false;
                break;
            };
            domain.clone_into(&mut lower);
            lower.make_ascii_lowercase();
            keys.push(domain_key(&lower));
        }
        if keys.len() > MAX_LIST_DOMAINS {
            return Err(NameListError::TooManyDomains);
        }
        if !is_valid {
            invalid_lines += 1;
            first_invalid.get_or_insert(number);
        }
    }
    match first_invalid {
        Some(first) if invalid_lines >= keys.len() => Err(NameListError::Invalid(first)),
        Some(_) | None => Ok((keys, invalid_lines)),
    }
}

/// The domain in one of the notations of hosts files, Adblock and dnsmasq. A rule with options or a path has none.
fn domain_in(word: &str) -> Option<&str> {
    let between = |start, end| word.strip_prefix(start)?.strip_suffix(end);
    let marked = between("||", "^")
        .or_else(|| between("local=/", "/"))
        .or_else(|| between("*.", ""));
    // A single word is more often an error message than a top-level domain.
    let domain = marked.or(Some(word).filter(|it| it.trim_end_matches('.').contains('.')))?;
    Kind::HostName.check(domain).ok()?;
    Some(domain.trim_end_matches('.'))
}
