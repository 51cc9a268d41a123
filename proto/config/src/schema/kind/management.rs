//! Value types of management settings: durations, metrics, text and hashes.

use types::retention::parse_duration;
use types::stat::Metric;

use super::{InvalidValue, require};
use crate::text;

pub(super) fn check_duration(text: &str) -> Result<(), InvalidValue> {
    let is_duration = parse_duration(text).is_some();
    let next_step = "type a number with s, m, h or d, such as 5m";
    require(is_duration, "it is not a duration", next_step)
}

pub(super) fn check_metric(text: &str) -> Result<(), InvalidValue> {
    if Metric::find(text).is_some() {
        return Ok(());
    }
    let typed = format!("/stats/{}", text.strip_prefix("/stats/").unwrap_or(text));
    let all: Vec<_> = Metric::all().map(Metric::id).collect();
    // A mistyped path usually has the right last segment, so try the metrics that end with it first.
    let end = typed.rsplit('/').next();
    let ids = all.iter().map(String::as_str);
    let same_end = ids.clone().filter(|id| id.rsplit('/').next() == end);
    let near = text::closest_match(&typed, same_end).or_else(|| text::closest_match(&typed, ids));
    let next_step = near.map_or_else(
        || "'tandem show stats' lists them".to_owned(),
        |near| format!("did you mean {near}?"),
    );
    Err(InvalidValue::new("there is no such metric", next_step))
}

pub(super) fn check_no_control_characters(text: &str) -> Result<(), InvalidValue> {
    let is_plain = !text.contains(char::is_control);
    let reason = "it has a control character";
    require(is_plain, reason, "type one plain line")
}

pub(super) fn check_regex(text: &str) -> Result<(), InvalidValue> {
    regex_lite::Regex::new(text).map(drop).map_err(|error| {
        let reason = format!("it is not a regular expression ({error})");
        InvalidValue::new(reason, "type one such as 'wan|lan'")
    })
}

pub(super) fn check_hash(text: &str, method: &str) -> Result<(), InvalidValue> {
    /// The length of a 256-bit hash in Base64.
    const MIN_HASH_LEN: usize = 43;
    let rest = text.strip_prefix(method).unwrap_or_default();
    if rest.len() >= MIN_HASH_LEN && rest.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(());
    }
    Err(InvalidValue::new(
        format!("it is not a hash that begins with {method}"),
        "generate it in the shell: 'set password USER', or 'create api-key NAME'",
    ))
}

pub(super) fn check_http_origin(text: &str) -> Result<(), InvalidValue> {
    let is_origin = |rest: &str| {
        let (host, port) = match rest.rsplit_once(':') {
            Some((host, port)) if !rest.ends_with(']') => (host, port),
            Some(_) | None => (rest, "1"),
        };
        let is_name_byte = |byte: u8| byte.is_ascii_alphanumeric() || b".-".contains(&byte);
        let is_name = !host.is_empty() && host.bytes().all(is_name_byte);
        let literal = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
        let number = port.parse::<std::num::NonZeroU16>();
        (is_name || literal.is_some_and(|ip| ip.parse::<std::net::Ipv6Addr>().is_ok()))
            && number.is_ok_and(|number| number.to_string() == port)
    };
    let rest = text
        .strip_prefix("https://")
        .or(text.strip_prefix("http://"));
    let is_valid = rest.is_some_and(is_origin);
    let reason = "it is not a URL that ends with its host or port";
    let next_step = "type one such as https://noc.example:8443";
    require(is_valid, reason, next_step)
}

pub(super) fn check_url(text: &str) -> Result<(), InvalidValue> {
    let third_slash = text.match_indices('/').nth(2);
    let (origin, path) = text.split_at(third_slash.map_or(text.len(), |(at, _)| at));
    let is_valid = check_http_origin(origin).is_ok()
        && path.len() <= 255
        && path.bytes().all(is_url_path_byte);
    let reason = "it is not an http or https URL without a user name or query";
    let next_step = "type one such as https://noc.example:9090/api/v1/otlp";
    require(is_valid, reason, next_step)
}

pub(super) fn check_url_with_query(text: &str) -> Result<(), InvalidValue> {
    let (url, query) = text.split_once('?').unwrap_or((text, ""));
    let is_allowed = |byte| is_url_path_byte(byte) || b"?[]".contains(&byte);
    let is_valid = check_url(url).is_ok() && query.len() <= 1_024 && query.bytes().all(is_allowed);
    require(
        is_valid,
        "it is not an http or https URL without a user name or fragment",
        "type one such as https://server.example/path, with at most 255 characters of path and 1024 of query",
    )
}

/// Whether RFC 3986 allows `byte` in a URL path.
fn is_url_path_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"/-._~%!$&'()*+,;=:@".contains(&byte)
}

pub(super) fn check_header_value(text: &str) -> Result<(), InvalidValue> {
    let is_placeholder = text.starts_with(crate::MISSING_IMPORT_VALUE_PREFIX);
    require(!is_placeholder, "it is a placeholder", "type the secret")?;
    let is_printable = text.bytes().all(|it| it.is_ascii_graphic() || it == b' ');
    let is_valid = is_printable && !text.is_empty() && text.trim() == text;
    let reason = "it is empty or has a character that is not allowed";
    let next_step = "type printable ASCII, with no space at either end";
    require(is_valid, reason, next_step)
}

/// Accepts the addresses of RFC 5321 §4.1.2 that need no quoting.
pub(super) fn check_mail_address(text: &str) -> Result<(), InvalidValue> {
    let is_atom = |atom: &str| {
        let is_allowed =
            |it: u8| it.is_ascii_alphanumeric() || b"!#$%&'*+-/=?^_`{|}~".contains(&it);
        !atom.is_empty() && atom.bytes().all(is_allowed)
    };
    let is_valid = text.split_once('@').is_some_and(|(local, domain)| {
        local.len() <= 64
            && local.split('.').all(is_atom)
            && !domain.ends_with('.')
            && super::term::check_host_name(domain).is_ok()
    });
    let next_step = "type one such as noc@example.org, without a name or angle brackets";
    require(is_valid, "it is not a mail address", next_step)
}

/// Any other prefix would make age run a plugin.
pub(super) fn check_age_recipient(text: &str) -> Result<(), InvalidValue> {
    let is_valid = text.starts_with("age1")
        && bech32::decode(text)
            .is_ok_and(|(prefix, key)| prefix.as_str() == "age" && key.len() == 32);
    let next_step = "type the public key that age-keygen prints, which starts with age1";
    require(is_valid, "it is not a public key of age", next_step)
}

/// RFC 4226 §4 requires at least 128 bits.
pub(super) fn check_totp_secret(text: &str) -> Result<(), InvalidValue> {
    let secret = data_encoding::BASE32_NOPAD.decode(text.as_bytes());
    let next_step =
        "type 26 to 103 capital letters and digits from 2 to 7, or set up the app on the web page";
    require(
        secret.is_ok_and(|it| (16..=64).contains(&it.len())),
        "it is not a secret in Base32",
        next_step,
    )
}

pub(super) fn check_trust_anchor(text: &str) -> Result<(), InvalidValue> {
    let fields: Vec<_> = text.split(',').collect();
    let is_valid = matches!(fields[..], [zone, tag, algorithm, digest_type, digest]
        if (zone == "." || super::term::check_host_name(zone).is_ok())
            && tag.parse::<u16>().is_ok()
            && algorithm.parse::<u8>().is_ok()
            && [("1", 40), ("2", 64), ("4", 96)].contains(&(digest_type, digest.len()))
            && digest.bytes().all(|it| it.is_ascii_hexdigit()));
    let next_step = "type the zone and the four fields of its DS record, with commas between them";
    require(
        is_valid && !text.contains('+'),
        "it is not a DS record",
        next_step,
    )
}
