//! Tests of heartbeat round trips and rejections.

use proptest::prelude::*;

use super::*;

const TEST_KEY: [u8; 32] = [7; 32];

/// Checks that a zero penalty is not encoded, which keeps heartbeats compatible during a rolling upgrade.
#[test]
fn zero_priority_penalty_is_omitted_from_the_heartbeat() {
    let codec = Codec::new("c", "g", None);
    let (mut whole, mut handicapped) = (Vec::new(), Vec::new());
    codec.encode(&sample_heartbeat(), &mut whole);
    let lost = HeartbeatFields {
        priority_penalty: 0x0132,
        ..sample_heartbeat()
    };
    codec.encode(&lost, &mut handicapped);
    assert_eq!(handicapped.strip_prefix(&*whole), Some(&[1, 0x32][..]));
    assert_eq!(codec.decode(&handicapped), Ok(lost));
    handicapped.push(9);
    let unknown = Err(DecodeError::Field("parting"));
    assert_eq!(codec.decode(&handicapped), unknown);
    handicapped.push(1);
    assert_eq!(codec.decode(&handicapped), Err(DecodeError::Length));
    whole.extend([0, 0]);
    assert_eq!(codec.decode(&whole), Err(DecodeError::Field("lost")));
}

#[test]
fn heartbeat_with_wrong_cluster_group_key_or_version_is_rejected() {
    let mut bytes = Vec::new();
    Codec::new("c", "g", Some(TEST_KEY)).encode(&sample_heartbeat(), &mut bytes);
    assert!(Codec::new("c", "g", Some(TEST_KEY)).decode(&bytes).is_ok());
    for (codec, expected) in [
        (Codec::new("d", "g", Some(TEST_KEY)), DecodeError::Cluster),
        (Codec::new("c", "h", Some(TEST_KEY)), DecodeError::Cluster),
        (Codec::new("c", "g", Some([8; 32])), DecodeError::Signature),
        (Codec::new("c", "g", None), DecodeError::Length),
    ] {
        assert_eq!(codec.decode(&bytes), Err(expected));
    }
    Codec::new("c", "g", None).encode(&sample_heartbeat(), &mut bytes);
    let signed = Codec::new("c", "g", Some(TEST_KEY)).decode(&bytes);
    assert_eq!(signed, Err(DecodeError::Signature));
    bytes[0] = 2;
    assert_eq!(
        Codec::new("c", "g", None).decode(&bytes),
        Err(DecodeError::Version(2))
    );
}

fn sample_heartbeat() -> HeartbeatFields {
    HeartbeatFields {
        node: NodeId(1),
        state: PeerState::Active,
        priority: 200,
        priority_penalty: 0,
        switchover_reason: None,
        epoch: Epoch(0x0301),
        interval: Duration::from_millis(5),
        incarnation: 77,
        sequence: 12,
        sent_at_ns: 34,
        echo: None,
        vrrp_sources: vec!["192.0.2.11".parse().unwrap(), "fe80::1".parse().unwrap()],
    }
}

fn any_switchover_reason() -> impl Strategy<Value = Option<SwitchoverReason>> {
    proptest::option::of(prop_oneof![
        Just(SwitchoverReason::Order),
        Just(SwitchoverReason::Stop),
        Just(SwitchoverReason::OutOfReach),
        Just(SwitchoverReason::Revert),
        Just(SwitchoverReason::Apart),
        Just(SwitchoverReason::Recall),
        Just(SwitchoverReason::Maintenance),
        Just(SwitchoverReason::Drill),
    ])
}

fn any_heartbeat() -> impl Strategy<Value = HeartbeatFields> {
    let state = prop_oneof![
        Just(PeerState::Initialize),
        Just(PeerState::Backup),
        Just(PeerState::Active),
        Just(PeerState::Fault),
        Just(PeerState::Released),
    ];
    let echo = proptest::option::of((1..=u64::MAX, any::<u64>(), any::<u64>()));
    let sources = proptest::collection::vec(any::<IpAddr>(), 0..=MAX_VRRP_SOURCE_ADDRESSES);
    (
        (1_u8..=255, state, 1_u8..=255, any::<u64>(), 1..=u32::MAX),
        (1..=u64::MAX, any::<u64>(), any::<u64>(), echo, sources),
        (any::<u16>(), any_switchover_reason()),
    )
        .prop_map(
            |(who, run, (priority_penalty, switchover_reason))| HeartbeatFields {
                node: NodeId(who.0),
                state: who.1,
                priority: who.2,
                priority_penalty,
                switchover_reason,
                epoch: Epoch(who.3),
                interval: Duration::from_micros(who.4.into()),
                incarnation: run.0,
                sequence: run.1,
                sent_at_ns: run.2,
                echo: run
                    .3
                    .map(|(incarnation, sent_at_ns, echo_delay_ns)| HeartbeatEcho {
                        incarnation,
                        sent_at_ns,
                        echo_delay_ns,
                    }),
                vrrp_sources: run.4,
            },
        )
}

proptest! {
    #[test]
    fn heartbeat_round_trips(datagram in any_heartbeat(), signed in any::<bool>()) {
        let codec = Codec::new("cluster", "group", signed.then_some(TEST_KEY));
        let mut bytes = Vec::new();
        codec.encode(&datagram, &mut bytes);
        prop_assert_eq!(codec.decode(&bytes), Ok(datagram));
    }

    #[test]
    fn random_bytes_are_rejected_without_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        prop_assert!(Codec::new("c", "g", None).decode(&bytes).is_err());
        prop_assert!(Codec::new("c", "g", Some(TEST_KEY)).decode(&bytes).is_err());
    }

    #[test]
    fn modified_or_truncated_heartbeat_is_rejected(
        datagram in any_heartbeat(),
        place in any::<prop::sample::Index>(),
        change in 1_u8..=255,
    ) {
        let codec = Codec::new("c", "g", Some(TEST_KEY));
        let mut bytes = Vec::new();
        codec.encode(&datagram, &mut bytes);
        let place = place.index(bytes.len());
        prop_assert!(codec.decode(&bytes[..place]).is_err());
        bytes[place] ^= change;
        prop_assert!(codec.decode(&bytes).is_err());
    }
}

#[test]
fn unknown_extensions_are_skipped() {
    let codec = Codec::new("c", "g", None);
    let sent = HeartbeatFields {
        priority_penalty: 0,
        switchover_reason: None,
        ..sample_heartbeat()
    };
    let mut bytes = Vec::new();
    codec.encode(&sent, &mut bytes);
    bytes.extend([0, 0, 0]);
    types::extensions::write_field(&mut bytes, 200, b"later");
    assert_eq!(codec.decode(&bytes), Ok(sent));
    bytes.pop();
    assert_eq!(codec.decode(&bytes), Err(DecodeError::Length));
}
