//! Fuzzes SVR metadata: it round-trips with and without encryption, and never passes signature verification.

use wire::svr::payload::{Header, Secret};
use wire::svr::{Attributes, MetadataBlock, MetadataKey, write};

/// Fuzzes the SVR metadata codec with one input.
pub fn run(data: &[u8]) {
    check_encryption(data);
    check_key_exchange(data);
    if let Some(ports) = wire::svr::multiplex::MultiplexedPorts::read(data) {
        assert!(data.starts_with(&ports.to_prefix()));
    }
    let Ok(block) = MetadataBlock::read(data) else {
        return;
    };
    assert!(data.ends_with(block.following_bytes));
    let key = MetadataKey::new(&[0xa5; 32], [0x5a; 32]);
    assert!(!key.verify(data, None));
    let mut buffer = Vec::new();
    let _verdict = key
        .decrypt(block.attributes, &mut buffer)
        .map(Attributes::read);
    let Ok(attributes) = Attributes::read(block.attributes) else {
        return;
    };
    let mut clear = Vec::new();
    write(&mut clear, &block.header, &attributes, None).unwrap();
    // Unknown attributes and repeated ones are left out.
    assert!(clear.len() <= data.len() - block.following_bytes.len());
    let again = MetadataBlock::read(&clear).unwrap();
    assert_eq!(
        (again.header, again.following_bytes),
        (block.header, &[][..])
    );
    assert_eq!(Attributes::read(again.attributes), Ok(attributes));

    let mut sealed = Vec::new();
    write(
        &mut sealed,
        &block.header,
        &attributes,
        Some((&key, [7; 16])),
    )
    .unwrap();
    let sealed = MetadataBlock::read(&sealed).unwrap().attributes;
    assert_eq!(key.decrypt(sealed, &mut buffer), Ok(again.attributes));
}

/// Checks that the input has no valid tag as a key exchange datagram, and that its header round-trips.
fn check_key_exchange(data: &[u8]) {
    let Some(datagram) = wire::svr::key_exchange::Datagram::read(data) else {
        return;
    };
    assert_eq!(
        datagram.body_tagged_with(&MetadataKey::derive("fuzz")),
        None
    );
    assert!(data.starts_with(&datagram.header.write([]).unwrap()));
}

/// Checks that the input fails authentication as an encrypted packet, and that it round-trips as a payload.
fn check_encryption(data: &[u8]) {
    let salt = Header::read(data).map_or([0; 12], |it| it.salt);
    let key = Secret::new("fuzz")
        .derive_key(1, types::SvrRole::Initiator, salt)
        .unwrap();
    let (mut sealed, mut opened) = (Vec::new(), Vec::new());
    assert_eq!(key.open(data, &mut opened), None);
    key.seal(1, 2, data, &mut sealed).unwrap();
    key.open(&sealed, &mut opened).unwrap();
    assert_eq!(opened, data);
}
