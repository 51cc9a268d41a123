//! Tests of heartbeat round trips and rejections.

use proptest::prelude::*;

use super::*;

const KEY: [u8; 32] = [7; 32];

/// Omitting the field keeps heartbeats compatible during a rolling upgrade.
#[test]
fn zero_priority_penalty_is_omitted_from_the_heartbeat() {
    let codec = Codec::new("c", "g", None);
    let (mut whole, mut handicapped) = (Vec::new(), Vec::new());
    codec.encode(&datagram(), &mut whole);
    let lost = Datagram {
        penalty: 0x0132,
        ..datagram()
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
fn another_cluster_another_group_and_another_key_are_refused() {
    let mut bytes = Vec::new();
    Codec::new("c", "g", Some(KEY)).encode(&datagram(), &mut bytes);
    assert!(Codec::new("c", "g", Some(KEY)).decode(&bytes).is_ok());
    for (codec, expected) in [
        (Codec::new("d", "g", Some(KEY)), DecodeError::Cluster),
        (Codec::new("c", "h", Some(KEY)), DecodeError::Cluster),
        (Codec::new("c", "g", Some([8; 32])), DecodeError::Signature),
        (Codec::new("c", "g", None), DecodeError::Length),
    ] {
        assert_eq!(codec.decode(&bytes), Err(expected));
    }
    Codec::new("c", "g", None).encode(&datagram(), &mut bytes);
    let signed = Codec::new("c", "g", Some(KEY)).decode(&bytes);
    assert_eq!(signed, Err(DecodeError::Signature));
    bytes[0] = 2;
    assert_eq!(
        Codec::new("c", "g", None).decode(&bytes),
        Err(DecodeError::Version(2))
    );
}

fn datagram() -> Datagram {
    Datagram {
        node: NodeId(1),
        state: PeerState::Active,
        priority: 200,
        penalty: 0,
        switchover_reason: None,
        epoch: Epoch(0x0301),
        interval: Duration::from_millis(5),
        boot: 77,
        sequence: 12,
        sent_at: 34,
        echo: None,
        sources: vec!["192.0.2.11".parse().unwrap(), "fe80::1".parse().unwrap()],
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

fn any_datagram() -> impl Strategy<Value = Datagram> {
    let state = prop_oneof![
        Just(PeerState::Initialize),
        Just(PeerState::Backup),
        Just(PeerState::Active),
        Just(PeerState::Fault),
        Just(PeerState::Released),
    ];
    let echo = proptest::option::of((1..=u64::MAX, any::<u64>(), any::<u64>()));
    let sources = proptest::collection::vec(any::<IpAddr>(), 0..=MAX_SOURCES);
    (
        (1_u8..=255, state, 1_u8..=255, any::<u64>(), 1..=u32::MAX),
        (1..=u64::MAX, any::<u64>(), any::<u64>(), echo, sources),
        (any::<u16>(), any_switchover_reason()),
    )
        .prop_map(|(who, run, (penalty, switchover_reason))| Datagram {
            node: NodeId(who.0),
            state: who.1,
            priority: who.2,
            penalty,
            switchover_reason,
            epoch: Epoch(who.3),
            interval: Duration::from_micros(who.4.into()),
            boot: run.0,
            sequence: run.1,
            sent_at: run.2,
            echo: run.3.map(|(boot, sent_at, held)| Echo {
                boot,
                sent_at,
                held,
            }),
            sources: run.4,
        })
}

proptest! {
    #[test]
    fn heartbeat_round_trips(datagram in any_datagram(), signed in any::<bool>()) {
        let codec = Codec::new("cluster", "group", signed.then_some(KEY));
        let mut bytes = Vec::new();
        codec.encode(&datagram, &mut bytes);
        prop_assert_eq!(codec.decode(&bytes), Ok(datagram));
    }

    #[test]
    fn garbage_is_refused_and_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        prop_assert!(Codec::new("c", "g", None).decode(&bytes).is_err());
        prop_assert!(Codec::new("c", "g", Some(KEY)).decode(&bytes).is_err());
    }

    #[test]
    fn modified_or_truncated_heartbeat_is_rejected(
        datagram in any_datagram(),
        place in any::<prop::sample::Index>(),
        change in 1_u8..=255,
    ) {
        let codec = Codec::new("c", "g", Some(KEY));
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
    let sent = Datagram {
        penalty: 0,
        switchover_reason: None,
        ..datagram()
    };
    let mut bytes = Vec::new();
    codec.encode(&sent, &mut bytes);
    bytes.extend([0, 0, 0]);
    types::extensions::put(&mut bytes, 200, b"later");
    assert_eq!(codec.decode(&bytes), Ok(sent));
    bytes.pop();
    assert_eq!(codec.decode(&bytes), Err(DecodeError::Length));
}
