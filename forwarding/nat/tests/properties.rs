//! Property tests of NAT against a simple model.
//!
//! Mappings are one-to-one and independent of the destination. Ports are kept or come from granted
//! blocks, and are not reused early.

#![expect(
    clippy::unwrap_used,
    reason = "test helpers panic on unexpected errors"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use nat::{Nat, PortBlock, ReserveOutcome, Settings};
use proptest::prelude::*;
use types::{DropReason, Endpoint, Instant, Protocol};

const EXTERNAL_ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(203, 0, 113, 1));
const LINGER_TIME: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
enum NatOperation {
    Map(Protocol, Endpoint),
    Reserve(Protocol, Endpoint, u16),
    /// Ends the session at this index, modulo the number of sessions.
    Release(usize),
    Grant(u16),
    Revoke(u16),
    AdvanceTime(u64),
}

/// A random NAT operation. Endpoints, ports and blocks come from small sets, so that they collide often.
fn arbitrary_operation() -> impl Strategy<Value = NatOperation> {
    let protocol = || {
        prop_oneof![
            Just(Protocol::TCP),
            Just(Protocol::UDP),
            Just(Protocol::ICMP)
        ]
    };
    let inside = || {
        (
            0..3_u8,
            prop_oneof![Just(80), 1024..1030_u16, 1530..1540_u16],
        )
            .prop_map(|(host, port)| Endpoint::new([192, 0, 2, host].into(), port))
    };
    prop_oneof![
        8 => (protocol(), inside()).prop_map(|(protocol, inside)| NatOperation::Map(protocol, inside)),
        4 => (protocol(), inside(), prop_oneof![1020..1032_u16, 1530..1540_u16])
            .prop_map(|(protocol, inside, port)| NatOperation::Reserve(protocol, inside, port)),
        8 => any::<usize>().prop_map(NatOperation::Release),
        1 => (0..3_u16).prop_map(NatOperation::Grant),
        1 => (0..3_u16).prop_map(NatOperation::Revoke),
        3 => (0..8_u64).prop_map(NatOperation::AdvanceTime),
    ]
}

/// The NAT mapping that one session of the reference model uses.
#[derive(Clone, Copy, Debug)]
struct Session {
    protocol: Protocol,
    inside: Endpoint,
    outside: Endpoint,
}

#[derive(Default)]
struct ReferenceNat {
    sessions: Vec<Session>,
    granted: BTreeSet<u16>,
    /// For each outside endpoint, its last inside endpoint and when its last session ended.
    ended: BTreeMap<(Protocol, Endpoint), (Endpoint, Instant)>,
}

impl ReferenceNat {
    fn inside_endpoint_mapped_to(&self, protocol: Protocol, outside: Endpoint) -> Option<Endpoint> {
        self.sessions
            .iter()
            .find(|session| (session.protocol, session.outside) == (protocol, outside))
            .map(|session| session.inside)
    }

    fn outside_endpoints(&self, protocol: Protocol, inside: Endpoint) -> BTreeSet<Endpoint> {
        self.sessions
            .iter()
            .filter(|session| (session.protocol, session.inside) == (protocol, inside))
            .map(|session| session.outside)
            .collect()
    }

    fn is_granted(&self, port: u16) -> bool {
        PortBlock::block_and_offset_of(port)
            .is_some_and(|(block, _)| self.granted.contains(&block.index()))
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn nat_matches_the_model_for_random_operation_sequences(seed: u64, steps in prop::collection::vec(arbitrary_operation(), 1..120)) {
        let settings = Settings { port_linger_time: LINGER_TIME, ..Settings::with_seed(seed) };
        let mut nat = Nat::new(settings, &[EXTERNAL_ADDRESS]);
        let directory = nat.outside_to_inside_map();
        let mut model = ReferenceNat::default();
        let mut now = Instant::START;
        for step in steps {
            match step {
                NatOperation::Map(protocol, inside) => map_and_check(&mut nat, &mut model, protocol, inside, now)?,
                NatOperation::Reserve(protocol, inside, port) => {
                    let outside = Endpoint::new(EXTERNAL_ADDRESS, port);
                    reserve_and_check(&mut nat, &mut model, Session { protocol, inside, outside }, now)?;
                }
                NatOperation::Release(at) => {
                    if !model.sessions.is_empty() {
                        let session = model.sessions.swap_remove(at % model.sessions.len());
                        let Session { protocol, inside, outside } = session;
                        nat.release_mapping(protocol, inside, outside, now);
                        if model.inside_endpoint_mapped_to(protocol, outside).is_none() {
                            model.ended.insert((protocol, outside), (inside, now));
                        }
                    }
                }
                NatOperation::Grant(block) => {
                    nat.grant_block(EXTERNAL_ADDRESS, PortBlock::new(block).unwrap());
                    model.granted.insert(block);
                }
                NatOperation::Revoke(block) => {
                    nat.revoke_block(EXTERNAL_ADDRESS, PortBlock::new(block).unwrap());
                    model.granted.remove(&block);
                }
                NatOperation::AdvanceTime(seconds) => now += Duration::from_secs(seconds),
            }
            for Session { protocol, inside, outside } in &model.sessions {
                prop_assert_eq!(nat.inside_endpoint(*protocol, *outside), Some(*inside));
                prop_assert_eq!(directory.inside_endpoint(*protocol, *outside), Some(*inside));
            }
            let held = model.sessions.iter().map(|session| (session.protocol, session.outside));
            let held: BTreeSet<_> = held.collect();
            prop_assert_eq!(nat.ports_in_use() as usize, held.len());
        }
        check_no_port_leaks(nat, &model, now)?;
    }
}

fn map_and_check(
    nat: &mut Nat,
    model: &mut ReferenceNat,
    protocol: Protocol,
    inside: Endpoint,
    now: Instant,
) -> Result<(), TestCaseError> {
    let before = model.outside_endpoints(protocol, inside);
    let mapping = match nat.map_endpoint(protocol, inside, EXTERNAL_ADDRESS, now) {
        Ok(mapping) => mapping,
        Err(reason) => {
            prop_assert_eq!(reason, DropReason::NatExhausted);
            // A block has hundreds of ports, so this test never exhausts one.
            prop_assert!(model.granted.is_empty() && before.is_empty());
            return Ok(());
        }
    };
    let outside = mapping.outside;
    prop_assert_eq!(outside.ip, EXTERNAL_ADDRESS);
    if before.is_empty() {
        let own = Endpoint::new(EXTERNAL_ADDRESS, inside.port);
        let ended = model.ended.get(&(protocol, own));
        let is_free = model.inside_endpoint_mapped_to(protocol, own).is_none()
            && ended.is_none_or(|(_, at)| *at + LINGER_TIME <= now)
            && (protocol != Protocol::ICMP || own.port >= 1024);
        prop_assert!(
            !(is_free && mapping.is_new) || outside == own,
            "{} is free",
            own
        );
        prop_assert!(
            outside == own || model.is_granted(outside.port),
            "{} was not granted",
            outside
        );
        prop_assert_eq!(
            model.inside_endpoint_mapped_to(protocol, outside),
            None,
            "{} is in use",
            outside
        );
        if let Some((last, ended)) = model.ended.get(&(protocol, outside)) {
            let rested = *ended + LINGER_TIME <= now;
            prop_assert!(
                rested || *last == inside,
                "{} was reused within its linger time",
                outside
            );
        }
    } else {
        prop_assert!(before.contains(&outside), "{} has one already", inside);
        prop_assert!(!mapping.is_new);
    }
    model.sessions.push(Session {
        protocol,
        inside,
        outside,
    });
    Ok(())
}

fn reserve_and_check(
    nat: &mut Nat,
    model: &mut ReferenceNat,
    session: Session,
    now: Instant,
) -> Result<(), TestCaseError> {
    let Session {
        protocol,
        inside,
        outside,
    } = session;
    let reserved = nat.reserve_replicated_mapping(protocol, inside, outside, now);
    match model.inside_endpoint_mapped_to(protocol, outside) {
        Some(holder) if holder != inside => {
            prop_assert_eq!(reserved, ReserveOutcome::Conflict { holder });
            // Releasing a refused reservation does not affect the holder.
            nat.release_mapping(protocol, inside, outside, now);
        }
        Some(_) => prop_assert_eq!(reserved, ReserveOutcome::Shared),
        None => prop_assert!(matches!(
            reserved,
            ReserveOutcome::Created | ReserveOutcome::Shared
        )),
    }
    if matches!(reserved, ReserveOutcome::Created | ReserveOutcome::Shared) {
        model.sessions.push(session);
    }
    Ok(())
}

/// Checks that no port leaks: after the linger time, exactly the granted ports without a session are free.
fn check_no_port_leaks(
    mut nat: Nat,
    model: &ReferenceNat,
    now: Instant,
) -> Result<(), TestCaseError> {
    let later = now + LINGER_TIME * 3;
    let unmapped = Endpoint::new([192, 0, 2, 99].into(), 9);
    for protocol in [Protocol::TCP, Protocol::UDP, Protocol::ICMP] {
        // Each call reclaims only a few ports.
        for _ in 0..200 {
            nat.release_mapping(
                protocol,
                unmapped,
                Endpoint::new(EXTERNAL_ADDRESS, 2000),
                later,
            );
        }
    }
    let granted = u32::try_from(model.granted.len()).unwrap() * 512;
    let held = |protocol| {
        let ports: BTreeSet<_> = model
            .sessions
            .iter()
            .filter(|session| session.protocol == protocol)
            .map(|session| session.outside.port)
            .filter(|port| model.is_granted(*port))
            .collect();
        u32::try_from(ports.len()).unwrap()
    };
    let most_held = [Protocol::TCP, Protocol::UDP, Protocol::ICMP]
        .into_iter()
        .map(held)
        .max();
    prop_assert_eq!(
        nat.free_port_count(EXTERNAL_ADDRESS),
        granted - most_held.unwrap()
    );
    Ok(())
}
