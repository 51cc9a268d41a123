//! Tests a map element that the kernel reuses while a packet reads it.

use types::{Endpoint, FlowKey};

use crate::rig::{FastPathBench, expected_output};
use crate::sample_udp_packet;

#[test]
fn a_packet_never_gets_the_translation_of_another_flow() {
    let bench = FastPathBench::new();
    let spec = sample_udp_packet();
    let (frame, key) = (spec.frame(), spec.key());
    let shifted = |by: u16| FlowKey {
        src: Endpoint::new(key.src.ip, key.src.port.wrapping_add(by)),
        ..key
    };
    let flows = [
        bench.make_flow(&frame, key, shifted(1)),
        bench.make_flow(&frame, shifted(2), shifted(3)),
    ];
    let wanted = expected_output(&frame, &shifted(1));
    let mut writer = bench.program.flow_writer();
    let churn = std::thread::spawn(move || {
        for flow in flows.iter().cycle().take(200_001) {
            writer.take(&flows.map(|it| (it.ingress, it.ingress_key)));
            writer.put(flow);
            writer.flush().unwrap();
        }
    });
    while !churn.is_finished() {
        let sent = bench.forward_frame(&frame);
        assert!(sent.is_none() || sent == wanted, "{sent:02x?}");
    }
    churn.join().unwrap();
    assert_eq!(bench.forward_frame(&frame), wanted);
}
