//! Examples and seeded properties of the parsers in `config::fetched`.

use std::fmt::Write as _;
use std::net::IpAddr;

use config::fetched::copy::{self, AddressRange, AddressSetFileError, FetchInfo};
use config::fetched::dns::{Query, Response, TYPE_A, TYPE_AAAA};
use config::fetched::list::{ListError, ListParser, MAX_LIST_BYTES, MAX_LIST_ENTRIES};
use config::fetched::names::{NameListError, domain_key, parse_names};
use config::schema::firewall::ADDRESS_SET_URL;
use ipnet::IpNet;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

fn parse_list_in_chunks(
    text: &str,
    piece_len: usize,
    is_complete: bool,
) -> Result<Vec<String>, ListError> {
    let mut entries = Vec::new();
    let mut parser = ListParser::new(|first, last| entries.push(format!("{first}-{last}")));
    for piece in text.as_bytes().chunks(piece_len) {
        parser.feed(piece)?;
    }
    parser.finish(is_complete)?;
    Ok(entries)
}

#[test]
fn address_list_may_have_comments_ranges_host_bits_and_a_few_bad_lines() {
    let text = "\u{feff}192.0.2.9/29 ; SBL1\r\n# note\r\n\r\n\t198.51.100.1 - 198.51.100.7\nnonsense\n\
                ::ffff:203.0.113.1\n2001:db8::/127";
    let expected = [
        "192.0.2.8-192.0.2.15",
        "198.51.100.1-198.51.100.7",
        "203.0.113.1-203.0.113.1",
        "2001:db8::-2001:db8::1",
    ];
    assert_eq!(parse_list_in_chunks(text, 1, true).unwrap(), expected);
    assert_eq!(
        parse_list_in_chunks("# no entries today\n", 9, false),
        Ok(Vec::new())
    );
}

#[test]
fn blank_html_truncated_or_invalid_address_list_is_an_error() {
    assert_eq!(
        parse_list_in_chunks(" \r\n", 9, true),
        Err(ListError::Blank)
    );
    let page = "\n<html>\n192.0.2.1\n192.0.2.2\n192.0.2.3\n</html>\n";
    assert_eq!(parse_list_in_chunks(page, 9, true), Err(ListError::Markup));
    let cut = parse_list_in_chunks("192.0.2.1\n198.51.100.0/2", 9, false);
    assert_eq!(cut, Err(ListError::Truncated));
    for bad in [
        "192.0.2.9-192.0.2.1",
        "192.0.2.1-2001:db8::1",
        "192.0.2.0/33",
        "192.0.2.1 192.0.2.9",
        &format!("192.0.2.0/{}8", "0".repeat(300)),
    ] {
        let expected = ListError::Invalid {
            invalid: 1,
            lines: 2,
            first: 2,
        };
        let text = format!("192.0.2.1\r\n{bad}\r\n");
        assert_eq!(parse_list_in_chunks(&text, 9, true), Err(expected), "{bad}");
    }
}

#[test]
fn address_list_over_the_entry_or_size_limit_is_rejected() {
    let mut parser = ListParser::new(|_, _| {});
    let fed = (0..MAX_LIST_ENTRIES).try_for_each(|_| parser.feed(b"::\n"));
    assert_eq!(fed, Ok(()));
    assert_eq!(parser.feed(b"::\n"), Err(ListError::TooManyEntries));
    let large = vec![0; usize::try_from(MAX_LIST_BYTES).unwrap() + 1];
    let fed = ListParser::new(|_, _| {}).feed(&large);
    assert_eq!(fed, Err(ListError::TooLarge));
}

#[test]
fn address_set_url_may_have_a_query_but_no_fragment_or_user() {
    for (url, is_valid) in [
        ("https://lists.example/drop.txt?key=a%20b&from=/x?y", true),
        ("http://192.0.2.1:8080?v=4", true),
        ("https://lists.example/a?b#c", false),
        ("https://user@lists.example/a?b", false),
        ("ftp://lists.example/a?b", false),
    ] {
        assert_eq!(ADDRESS_SET_URL.kind.check(url).is_ok(), is_valid, "{url}");
    }
}

#[test]
fn a_dns_response_must_match_its_query() {
    let response = include_bytes!("../fuzz/seeds/fetched/dns");
    let ask = |id, name, kind| Query::new(id, name, kind).unwrap().parse_response(response);
    let expected = Response::Addresses {
        addresses: vec![IpAddr::from([192, 0, 2, 7])],
        ttl_s: 30,
    };
    assert_eq!(ask(7, "A.example.", TYPE_A), Some(expected));
    assert_eq!(ask(8, "a.example", TYPE_A), None);
    assert_eq!(ask(7, "b.example", TYPE_A), None);
    assert_eq!(ask(7, "a.example", TYPE_AAAA), None);
    let query = Query::new(7, "a.example", TYPE_A).unwrap();
    for len in 0..response.len() {
        assert_eq!(query.parse_response(response.split_at(len).0), None);
    }
}

#[test]
fn stored_address_set_file_of_format_1_stays_readable() {
    let (origin, ranges) =
        copy::read_address_set_file(include_bytes!("../fuzz/seeds/fetched/file")).unwrap();
    assert_eq!((origin.version, origin.fetched_unix_ms), (5, 6));
    assert_eq!(origin.url, "http://a.example/");
    assert_eq!(
        ranges,
        [(0xffff_c000_0200, 0xffff_c000_02ff), (1 << 125, 1 << 126)]
    );
}

fn arb_address_ranges() -> impl Strategy<Value = Vec<AddressRange>> {
    let key = prop_oneof![any::<u128>(), 0xfffe_0000_0000..0x1_0001_0000_0000_u128];
    prop::collection::btree_set(key.prop_map(|it| it & !1), 0..20).prop_map(|keys| {
        let keys = Vec::from_iter(keys);
        keys.as_chunks()
            .0
            .iter()
            .map(|&[first, last]| (first, last))
            .collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(17), ..ProptestConfig::default() })]

    #[test]
    fn address_list_parses_the_same_in_chunks_of_any_size(
        lines in prop::collection::vec(
            (any::<u32>(), any::<bool>(), 0..=32_u8, "([ \t]{0,3}[#;][ -~]{0,300})?\r?\n"),
            1..20,
        ),
        piece_len in 1..99_usize,
    ) {
        let (mut text, mut expected) = (String::new(), Vec::new());
        for (bits, is_ipv4, length, end) in lines {
            let ip = if is_ipv4 {
                IpAddr::from(bits.to_be_bytes())
            } else {
                IpAddr::from((u128::from(bits) << 96).to_be_bytes())
            };
            let prefix = IpNet::new(ip, length).unwrap();
            write!(text, "{prefix}{end}").unwrap();
            expected.push(format!("{}-{}", prefix.network(), prefix.broadcast()));
        }
        prop_assert_eq!(parse_list_in_chunks(&text, piece_len, false), Ok(expected));
    }

    #[test]
    fn stored_address_set_file_round_trips_and_damage_is_detected(
        ranges in arb_address_ranges(), version: u64, url in ".{0,20}", at: prop::sample::Index, bit in 0..8,
    ) {
        let (origin, mut file) = (FetchInfo { version, fetched_unix_ms: !version, url }, Vec::new());
        copy::write_address_set_file(&mut file, &origin, &ranges).unwrap();
        prop_assert_eq!(copy::read_address_set_file(&file), Ok((origin, ranges)));
        prop_assert_eq!(copy::read_address_set_file(file.split_at(at.index(file.len())).0), Err(AddressSetFileError::Damaged));
        *at.get_mut(&mut file) ^= 1_u8 << bit;
        prop_assert!(copy::read_address_set_file(&file).is_err());
    }

    #[test]
    fn address_range_chunks_decode_only_in_ascending_order(ranges in arb_address_ranges(), at: prop::sample::Index) {
        let (head, tail) = ranges.split_at(at.index(ranges.len() + 1));
        let decode = |chunks: [&[AddressRange]; 2]| {
            let mut all = Vec::new();
            let each = |it| copy::decode_ranges(&copy::encode_ranges(it), &mut all);
            chunks.into_iter().try_for_each(each).map(|()| all)
        };
        prop_assert_eq!(decode([head, tail]), Ok(ranges.clone()));
        prop_assert_eq!(decode([tail, head]).is_ok(), head.is_empty() || tail.is_empty());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(18), ..ProptestConfig::default() })]

    #[test]
    fn a_domain_has_the_same_key_in_each_form_of_list(
        lines in prop::collection::vec(("[a-zA-Z]{1,9}\\.[a-z]{2,5}", 0..5_usize, "( # [ -~]{0,30})?(\r\n|\n|\r)"), 1..20),
    ) {
        let forms = [("", ""), ("0.0.0.0 ", ""), ("::1\t", ""), ("*.", ""), ("||", "^")];
        let text: Vec<_> = lines.iter().map(|(name, form, end)| [forms[*form].0, name, forms[*form].1, end].concat()).collect();
        let keys = lines.iter().map(|it| domain_key(&it.0.to_ascii_lowercase())).collect();
        prop_assert_eq!(parse_names(&text.concat()), Ok((keys, 0)));
    }
}

#[test]
fn an_error_page_is_no_list_of_domains() {
    assert_eq!(parse_names("\n<html>"), Err(NameListError::Markup));
    assert_eq!(
        parse_names("# list\nToo many requests"),
        Err(NameListError::Invalid(2))
    );
}
