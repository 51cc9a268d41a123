//! Fuzzes extension fields: a parsed list has the same fields after it is written again.

use types::extensions::{Extensions, write_field};

/// Fuzzes the extension field codec with one input.
pub fn run(data: &[u8]) {
    let Some(parsed) = Extensions::parse(data) else {
        return;
    };
    let mut bytes = Vec::new();
    for tag in 0..=u8::MAX {
        if let Some(value) = parsed.get(tag) {
            write_field(&mut bytes, tag, value);
        }
    }
    assert!(bytes.len() <= data.len());
    let again = Extensions::parse(&bytes).unwrap();
    assert!((0..=u8::MAX).all(|tag| again.get(tag) == parsed.get(tag)));
}
