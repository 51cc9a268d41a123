//! Reads the lines of OpenVPN's management socket as its actor does.

use tunnel::openvpn::management::{Notice, Parser};

/// Checks that a notice comes only from a line that starts as one, and that a client has at most two addresses.
pub fn run(data: &[u8]) {
    let mut parser = Parser::default();
    for line in String::from_utf8_lossy(data).lines() {
        let notice = parser.read(line);
        assert!(notice.is_none() || line.starts_with('>'));
        if let Some(Notice::Connected(addresses)) = notice {
            assert!(addresses.len() <= 2);
        }
    }
}
