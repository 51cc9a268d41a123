//! Fuzzes the round trip of signed and unsigned fabric messages.

use types::NodeId;
use wire::fabric::{Codec, Message};

/// The offset of the cluster ID, which follows the message type and node ID.
const CLUSTER_ID_OFFSET: usize = 2;

/// Fuzzes the fabric message codec with one input.
pub fn run(data: &[u8]) {
    let open = Codec::new("cluster", "group", None, (NodeId(1), 1));
    let signed = Codec::new("cluster", "group", Some([9; 32]), (NodeId(1), 1));
    let sender = Codec::new("cluster", "group", Some([9; 32]), (NodeId(2), 1));
    // A fuzzer cannot guess a signature: no input at all may pass as signed.
    assert!(signed.decode(data).is_err());

    // Insert the right cluster ID, or parsing would stop there.
    let mut sample = Vec::new();
    open.encode_interface_sharing(
        &wire::fabric::InterfaceSharing::default(),
        false,
        &mut sample,
    );
    let mut bytes = data.to_vec();
    let number = CLUSTER_ID_OFFSET..CLUSTER_ID_OFFSET + 8;
    if let (Some(there), Some(ours)) = (bytes.get_mut(number.clone()), sample.get(number)) {
        there.copy_from_slice(ours);
    }
    let Ok((_, received)) = open.decode(&bytes) else {
        return;
    };
    let mut again = Vec::new();
    match &received {
        Message::Frame {
            reason,
            interface,
            offload,
            frame,
        } => sender.encode_frame((*reason, *interface), *offload, frame, &mut again),
        Message::InterfaceSharing {
            links,
            receives_peer,
        } => sender.encode_interface_sharing(links, *receives_peer, &mut again),
    }
    let read = signed.decode(&again).map(|(_, message)| message);
    assert_eq!(read.as_ref(), Ok(&received));
}
