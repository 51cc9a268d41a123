//! Fuzzes the parsers of address lists, stored address-set copies and DNS responses with the same bytes.

use config::fetched::copy::{self, FetchInfo};
use config::fetched::dns::{Query, Response, TYPE_A, TYPE_AAAA};
use config::fetched::list::ListParser;
use config::fetched::names::parse_names;

/// Runs the address-set parsers on one fuzz input.
///
/// # Panics
/// If a parser violates one of its invariants.
pub fn run(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    assert_eq!(
        parse_names(&text).ok(),
        parse_names(&text.replace('\n', "\r\n")).ok()
    );

    let parse = |piece_len: usize| {
        let mut entries = Vec::new();
        let mut parser = ListParser::new(|first, last| entries.push((first, last)));
        data.chunks(piece_len).try_for_each(|it| parser.feed(it))?;
        parser.finish(true).map(|skipped| (skipped, entries))
    };
    let whole = parse(data.len().max(1));
    assert_eq!(whole, parse(3));
    for (first, last) in whole.map_or_default(|it| it.1) {
        assert!(first <= last && first.is_ipv4() == last.is_ipv4());
    }

    let mut ranges = Vec::new();
    let _keeps_the_valid_ranges = copy::decode_ranges(data, &mut ranges);
    let (origin, ranges) =
        copy::read_address_set_file(data).unwrap_or((FetchInfo::default(), ranges));
    let mut file = Vec::new();
    copy::write_address_set_file(&mut file, &origin, &ranges).unwrap();
    assert_eq!(copy::read_address_set_file(&file), Ok((origin, ranges)));

    for kind in [TYPE_A, TYPE_AAAA] {
        let query = Query::new(7, "a.example", kind).unwrap();
        if let Some(Response::Addresses { addresses, .. }) = query.parse_response(data) {
            assert!(addresses.iter().all(|it| it.is_ipv4() == (kind == TYPE_A)));
        }
    }
}
