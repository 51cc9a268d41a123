use super::*;

fn assert_accepts_only(kind: Kind, good: &[&str], bad: &[&str]) {
    for text in good {
        assert_eq!(kind.check(text), Ok(()), "{kind:?} {text}");
    }
    for text in bad {
        assert!(kind.check(text).is_err(), "{kind:?} {text}");
    }
}

#[test]
fn numbers_must_be_in_range_and_a_multiple_of_the_step() {
    assert_accepts_only(
        Kind::number(1, 255),
        &["1", "255", "010"],
        &[
            "0",
            "256",
            "",
            "+1",
            "-1",
            "1.0",
            "0x10",
            " 1",
            "99999999999999999999",
        ],
    );
    let stepped = Kind::Number {
        min: 10,
        max: 40_950,
        step: 10,
    };
    assert_accepts_only(stepped, &["10", "40950"], &["15", "0", "40960"]);
}

#[test]
fn names_are_checked_for_length_and_allowed_characters() {
    let long = "n".repeat(63);
    let longer = "n".repeat(64);
    assert_accepts_only(
        Kind::Name,
        &["a", "A-1_b", &long],
        &["", &longer, "a.b", "a b", "ä", "a/b"],
    );
    assert_accepts_only(
        Kind::DottedName,
        &["corp", "staff.corp"],
        &[".corp", "corp.", "a..b"],
    );
}

#[test]
fn device_names_must_be_valid_on_linux() {
    assert_accepts_only(
        Kind::Device,
        &["eth0", "enp3s0f1", "wan0.100", "123456789012345"],
        &[
            "",
            "1234567890123456",
            "a/b",
            "a b",
            ".",
            "..",
            "eth0:1",
            "ä",
        ],
    );
}

#[test]
fn malformed_prefixes_and_those_with_host_bits_are_rejected() {
    assert_accepts_only(
        Kind::Prefix,
        &[
            "0.0.0.0/0",
            "::/0",
            "192.0.2.0/24",
            "192.0.2.1",
            "2001:db8::1/128",
        ],
        &[
            "192.0.2.1/24",
            "192.0.2.0/33",
            "192.0.2/24",
            "::/129",
            "any",
            "",
        ],
    );
}

#[test]
fn mac_addresses_must_be_unicast_and_nonzero() {
    assert_accepts_only(
        Kind::Mac,
        &["02:00:00:00:00:01", "00:00:5E:00:01:0A"],
        &[
            "ff:ff:ff:ff:ff:ff",
            "01:00:5e:00:00:12",
            "00:00:00:00:00:00",
            "2:0:0:0:0:1",
        ],
    );
}

#[test]
fn access_source_must_be_a_tenant_a_prefix_or_both() {
    assert_accepts_only(
        Kind::Source,
        &[
            "lan",
            "staff.corp",
            "192.0.2.0/24",
            "2001:db8::1",
            "lan@192.0.2.0/24",
        ],
        &[
            "",
            "lan@",
            "@192.0.2.0/24",
            "lan@192.0.2.1/24",
            "la n",
            "192.0.2.1/24",
        ],
    );
}

#[test]
fn invalid_value_error_suggests_a_valid_value() {
    let fault = Kind::Prefix.check("192.0.2.1/24").unwrap_err();
    assert_eq!(fault.next_step, "did you mean 192.0.2.0/24?");
    let fault = Kind::Only("combo").check("conductor").unwrap_err();
    assert_eq!(fault.next_step, "leave it out, or type combo");
}
