//! Fuzzes the parser of `wg show DEVICE dump`.

use tunnel::wireguard::dump::{Dump, InvalidLine};

/// Parses one fuzz input.
///
/// # Panics
/// If the parser invents a peer, or blames a line that is not the first invalid one.
pub fn run(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    match Dump::parse(&text) {
        Ok(dump) => assert!(dump.peers.len() < text.lines().count()),
        Err(InvalidLine(number)) => {
            let first = |count| text.split_inclusive('\n').take(count).collect::<String>();
            assert_eq!(Dump::parse(&first(number)), Err(InvalidLine(number)));
            assert!(number == 1 || Dump::parse(&first(number - 1)).is_ok());
        }
    }
}
