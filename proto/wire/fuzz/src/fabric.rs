//! Fuzzes the round trip of signed and unsigned fabric messages.

use types::NodeId;
use wire::fabric::{Codec, Message};

/// Kind and node stand before the cluster's number.
const BEFORE_CLUSTER: usize = 2;

/// One input.
pub fn run(data: &[u8]) {
    let open = Codec::new("cluster", "group", None, (NodeId(1), 1));
    let signed = Codec::new("cluster", "group", Some([9; 32]), (NodeId(1), 1));
    let sender = Codec::new("cluster", "group", Some([9; 32]), (NodeId(2), 1));
    // A fuzzer cannot guess a signature: no input at all may pass as signed.
    assert!(signed.decode(data).is_err());

    // The cluster's number, or nothing behind it would be reached.
    let mut sample = Vec::new();
    open.encode_terms(&wire::fabric::Terms::default(), false, &mut sample);
    let mut bytes = data.to_vec();
    let number = BEFORE_CLUSTER..BEFORE_CLUSTER + 8;
    if let (Some(there), Some(ours)) = (bytes.get_mut(number.clone()), sample.get(number)) {
        there.copy_from_slice(ours);
    }
    let Ok((_, heard)) = open.decode(&bytes) else {
        return;
    };
    let mut again = Vec::new();
    match &heard {
        Message::Frame {
            errand,
            interface,
            offload,
            frame,
        } => sender.encode_frame((*errand, *interface), *offload, frame, &mut again),
        Message::Terms { terms, hears_us } => sender.encode_terms(terms, *hears_us, &mut again),
    }
    let read = signed.decode(&again).map(|(_, message)| message);
    assert_eq!(read.as_ref(), Ok(&heard));
}
