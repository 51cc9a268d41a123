//! Reads the answer of a RADIUS server.

use md5::{Digest as _, Md5};

const SECRET: &[u8] = b"secret";

/// Signs `data` as an answer, so that its attributes are read. Checks that another secret never fits.
pub fn run(data: &[u8]) {
    let (request, length) = ([0; 20], u16::try_from(20 + data.len()).unwrap_or(u16::MAX));
    let mut answer = [&[2, 0][..], &length.to_be_bytes(), &[0; 16], data].concat();
    let authenticator = Md5::new()
        .chain_update(&answer)
        .chain_update(SECRET)
        .finalize();
    answer.splice(4..20, authenticator);
    let is_accepted = remote::radius::verify_answer(SECRET, &request, &answer) == Some(true);
    assert!(!is_accepted || answer.len() < 128);
    assert_eq!(
        remote::radius::verify_answer(b"another", &request, &answer),
        None
    );
}
