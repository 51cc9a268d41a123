//! Fuzzes capture filters: an accepted program is complete, and terminates on any frame.

use wire::capture::Filter;

/// Fuzzes the capture filter parser and interpreter, using the input as both program and frame.
pub fn run(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    if let Ok(filter) = Filter::parse(&text) {
        assert_eq!(filter.encode().len() + 1, text.lines().count());
        for frame in [data, &[], &[0xff; 64]] {
            std::hint::black_box(filter.matches(frame));
        }
    }
}
