//! Fuzzes FPM: a frame is accepted or rejected whole, and messages round-trip.

use wire::fpm::{read, write};

/// Fuzzes the FPM codec with one input.
pub fn run(data: &[u8]) {
    // Longer frames may hold more next hops than are written.
    let data = &data[..data.len().min(8_000)];
    let mut messages = Vec::new();
    match read(data, &mut messages) {
        Ok(Some(length)) => assert!((4..=data.len()).contains(&length)),
        Ok(None) | Err(_) => assert_eq!(messages, []),
    }
    for message in messages {
        let (mut frame, mut again) = (Vec::new(), Vec::new());
        write(&mut frame, &message);
        assert_eq!(read(&frame, &mut again), Ok(Some(frame.len())));
        assert_eq!(again, [message]);
    }
}
