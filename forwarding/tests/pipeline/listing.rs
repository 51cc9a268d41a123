//! Tests of session listings and traffic volumes.

use std::collections::HashSet;

use forwarding::Outcome;
use session::table::OffloadUsage;
use types::{SessionId, Volume};

use crate::support::{Bench, DMZ_HOST, LAN, SERVER, from_client};

fn ask(bench: &mut Bench, port: u16) {
    let frame = from_client(SERVER).udp(port, 53, b"question");
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));
}

#[test]
fn a_long_list_comes_in_pieces_and_is_complete() {
    let mut bench = Bench::active();
    // Without translation, which has no room for so many.
    for port in 1..=600 {
        let frame = from_client(DMZ_HOST).udp(port, 53, b"question");
        assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));
    }
    let (mut ids, mut pieces, mut next) = (HashSet::new(), 0, Some(0));
    while let Some(from) = next {
        let (records, rest) = bench.shards[0].reader().records(from);
        assert!(records.len() <= 512);
        ids.extend(records.iter().map(|it| it.record.id));
        (pieces, next) = (pieces + 1, rest);
    }
    assert_eq!((ids.len(), pieces), (600, 2));
}

/// What operators read is what went by, whoever forwarded it.
#[test]
fn packets_are_counted_once_wherever_they_were_forwarded() {
    let mut bench = Bench::active();
    for _ in 0..2 {
        ask(&mut bench, 40_000);
    }
    let (records, rest) = bench.shards[0].reader().records(0);
    assert_eq!((records.len(), rest), (1, None));
    let ids = [records[0].record.id, SessionId(0)];
    let forward = |bench: &Bench| {
        let volumes = bench.shards[0].reader().volumes(&ids, &bench.out);
        assert_eq!(volumes.len(), 1, "nobody has the other one");
        assert_eq!(volumes[0].1.reverse, Volume::default());
        (volumes[0].1.forward.packets, volumes[0].1.forward.bytes)
    };
    let question = 28 + 8;
    assert_eq!(forward(&bench), (2, 2 * question));
    bench.out.repeated = OffloadUsage {
        volume: Volume {
            packets: 10,
            bytes: 10 * question,
        },
        last: Some(bench.now),
    };
    assert_eq!(forward(&bench), (12, 12 * question));

    // A correct entry keeps its counters.
    for _ in 0..2 {
        ask(&mut bench, 40_000);
    }
    assert_eq!(forward(&bench), (14, 14 * question));

    // An outdated entry is replaced, and its counters move to the session.
    bench.out.offloaded[0].mac = types::MacAddr::ZERO;
    for _ in 0..4 {
        ask(&mut bench, 40_000);
    }
    assert_eq!(bench.out.repeated, OffloadUsage::default());
    assert_eq!(forward(&bench), (18, 18 * question));
}
