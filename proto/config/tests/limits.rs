//! Tests that oversized or badly broken input yields a short, prompt answer.

use core::fmt::Write as _;
use std::io::Read as _;

use config::text_file::{ReadError, read_text};
use config::{Problems, bootstrap, check, parse, parse_and_validate_with_counts};

/// An input size at which quadratic parsing would take many minutes.
const LARGE_LINE_COUNT: usize = 60_000;

#[test]
fn parsing_many_lines_does_not_take_quadratic_time() {
    let mut text = String::from("config authority name many\n");
    for index in 0..LARGE_LINE_COUNT {
        writeln!(text, "config authority tenant t{index} name t{index}").unwrap();
    }
    text.push_str("config authority service s name s\n");
    for index in 0..LARGE_LINE_COUNT {
        let (high, low) = (index / 256, index % 256);
        writeln!(
            text,
            "config authority service s address 10.{high}.{low}.0/24"
        )
        .unwrap();
    }
    assert!(parse(&text).is_ok());
}

/// Validation stays fast although it compares the address lists of both nodes, and each subnet with the others.
#[test]
fn validating_long_address_lists_does_not_take_quadratic_time() {
    let mut text = String::from("config authority name many\n");
    for node in ["a", "b"] {
        let port = format!("config authority router pair node {node} device-interface lan");
        writeln!(text, "{port} vrrp enabled true\n{port} vrrp vrid 1").unwrap();
        for index in 0..4_000 {
            let (high, low) = (index / 256, index % 256);
            let address = format!("{port} network-interface lan address 10.{high}.{low}.1");
            writeln!(text, "{address} prefix-length 24").unwrap();
        }
    }
    let (_, problems) = parse_and_validate_with_counts(&text);
    // Both ports lack an interface-name, and the group cannot advertise. The lists have no error.
    assert_eq!(problems.error_count(), 3, "{problems:?}");
}

/// A router with `count` interfaces in the neighborhood `site`, whose interface `v1` has `count` addresses.
fn site_with_many_addresses(count: usize) -> String {
    let port = "config authority router r node a device-interface lan";
    let mut text = format!("config authority name many\n{port} interface-name lan0\n");
    for index in 1..=count {
        let (high, low) = (index / 256, index % 256);
        let interface = format!("{port} network-interface v{index}");
        text.extend([
            format!("{interface} vlan {index}\n{interface} neighborhood site description all\n"),
            format!("{port} network-interface v1 address 10.{high}.{low}.1 prefix-length 24\n"),
        ]);
    }
    text
}

#[test]
fn products_of_two_long_lists_are_refused_before_they_are_built() {
    let ports = "service s transport tcp port-range NUMBER end-port NUMBER";
    for (first, repeated) in [
        ("", "service s address 2001:db8::NUMBER/128\nPORTS"),
        ("service s address subnet:v1", "PORTS"),
        ("service s interface-address v1", "PORTS"),
        ("", "tenant t member site address 2001:db8::NUMBER/128"),
    ] {
        let mut text = site_with_many_addresses(1_001) + "config authority\n" + first + "\n";
        for number in 1..=1_001 {
            let lines = repeated.replace("PORTS", ports);
            writeln!(text, "{}", lines.replace("NUMBER", &number.to_string())).unwrap();
        }
        text += "exit\n";
        let problems = check(&text).unwrap_err();
        assert!(
            matches!(&problems[..], [only] if only.reason.contains("1002001 of them here")),
            "{repeated}: {problems:?}"
        );
        if repeated.starts_with("tenant") {
            config::load_committed(&text).unwrap();
        }
    }
}

#[test]
fn first_thousand_problems_are_listed_and_all_are_counted() {
    let text = "banana\n".repeat(5_000);
    let (valid, problems) = parse_and_validate_with_counts(&text);
    assert!(valid.is_none());
    assert_eq!(problems.listed().len(), Problems::MAX_LISTED);
    assert_eq!(
        (problems.error_count(), problems.omitted_problem_count()),
        (5_000, 4_000)
    );
    let lines = problems.listed().iter().filter_map(|problem| problem.at);
    assert!(lines.map(|at| at.line).eq(1..=1_000));
}

#[test]
fn overlong_token_causes_one_short_error() {
    let name = "n".repeat(1 << 20);
    let problems = check(&format!(
        "config authority tenant {name} member lan address 1"
    ))
    .unwrap_err();
    assert_eq!(problems.len(), 1);
    let text = problems[0].to_string();
    assert!(text.contains("a word has 255 characters at most"), "{text}");
    assert!(text.chars().count() < 250, "{text}");
}

#[test]
fn errors_quote_at_most_80_characters_of_a_value() {
    let long = "1".repeat(255);
    // A word that is too long for any leaf may be a key.
    let problems = check(&format!("config authority name {long}x1")).unwrap_err();
    assert!(problems.iter().all(|problem| problem.value.is_none()));
    let problems = check(&format!("config authority name {long}")).unwrap_err();
    assert!(
        problems
            .iter()
            .all(|problem| problem.value.as_ref().unwrap().chars().count() == 81)
    );
    let problems = bootstrap::read(&format!("port = \"{long}\"")).unwrap_err();
    let port = problems
        .iter()
        .find(|problem| problem.path == "port")
        .unwrap();
    assert_eq!(port.value.as_ref().unwrap().chars().count(), 81);
}

#[test]
fn error_truncates_a_long_list_of_known_names() {
    let mut text =
        String::from("config authority service s access-policy stranger source stranger\n");
    for index in 0..500 {
        writeln!(
            text,
            "config authority tenant tenant-number-{index} name tenant-number-{index}"
        )
        .unwrap();
    }
    let (_, problems) = parse_and_validate_with_counts(&text);
    let unknown = problems
        .listed()
        .iter()
        .find(|problem| problem.value.as_deref() == Some("stranger"));
    let next_step = &unknown.unwrap().suggested_fix;
    assert!(
        next_step.ends_with(" and others") && next_step.len() < 300,
        "{next_step}"
    );
}

#[test]
fn leading_byte_order_mark_is_ignored() {
    let site = include_str!("../examples/site.conf");
    assert_eq!(parse(&format!("\u{feff}{site}")), parse(site));
    let node = include_str!("../examples/node.toml");
    assert_eq!(
        bootstrap::read(&format!("\u{feff}{node}")),
        bootstrap::read(node)
    );
    // Only a single byte order mark at the start is ignored.
    assert!(parse(&format!("\u{feff}\u{feff}{site}")).is_err());
}

#[test]
fn read_text_enforces_the_size_limit_and_checks_the_encoding() {
    let endless = std::io::repeat(b'#');
    assert!(matches!(
        read_text(endless, 1_000),
        Err(ReadError::TooLong { limit: 1_000 })
    ));
    let exact = std::io::repeat(b'#').take(1_000);
    assert_eq!(read_text(exact, 1_000).unwrap().len(), 1_000);
    assert!(matches!(
        read_text(&b"\n# Z\xfcrich"[..], 10),
        Err(ReadError::NotText(2))
    ));
    for saved in [
        &b"\xff\xfeZ\0\xfc\0"[..],
        b"\xfe\xff\0Z\0\xfc",
        b"\xef\xbb\xbfZ\xc3\xbc",
    ] {
        assert_eq!(read_text(saved, 10).unwrap(), "Zü");
    }
    let cut_utf16 = read_text(&b"\xff\xfe\n\0Z"[..], 10);
    assert!(matches!(cut_utf16, Err(ReadError::NotText(2))));
    let unmarked_utf16 = read_text(&b"#\0\n\0"[..], 10);
    assert!(matches!(unmarked_utf16, Err(ReadError::NotText(1))));
}
