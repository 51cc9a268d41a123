//! Measurements that need no node: lookups compared with `prefix-trie`, and route loading into the kernel.

use std::hint::black_box;
use std::io::{self, Read as _};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use fib::{Fib, Origin, Path, Target};
use ipnet::IpNet;
use nix::net::if_::if_nametoindex;
use prefix_trie::joint::JointPrefixMap;
use runtime::Clock;
use sim::random::Random;
use socket2::{Domain, Protocol, Socket, Type};
use types::Giid;

use super::table::{address_v4, address_v6};
use super::{gateway, per_second};
use lab::topology::PairWitness;
use lab::topology::pair_witness::{CLIENT, SERVER, net};
use lab::zebra::route;

/// Number of timed lookups per table and address family.
const LOOKUPS: usize = 10_000_000;
/// Number of lookups whose results are first compared between the two tables.
const VERIFIED_LOOKUPS: usize = 200_000;
/// Number of routes per system call.
const BATCH: usize = 1_000;

/// Lookups per second of random addresses, in Tandem's FIB and in `prefix-trie`, for IPv4 and for IPv6.
///
/// Tandem's FIB is queried as by a session processor, together with the table of configured routes. Both read the path
/// that they find.
pub(super) fn lookups(prefixes: &[IpNet], clock: Clock) -> Result<[(f64, f64); 2]> {
    let path = |origin, distance| Path::new(origin, distance, Target::hop(Giid(2), None));
    let (mut configured, mut learnt) = (Fib::default(), Fib::default());
    for subnet in [net(CLIENT, 24), net(SERVER, 24)] {
        configured.offer(subnet, path(Origin::Connected, 0));
    }
    let mut theirs = JointPrefixMap::<IpNet, Arc<Path>>::new();
    let paths: Vec<_> = (1..=64)
        .map(|distance| Arc::new(path(Origin::Bgp, distance)))
        .collect();
    for (prefix, path) in prefixes.iter().zip(paths.iter().cycle()) {
        learnt.set(*prefix, Some(Arc::clone(path)));
        theirs.insert(*prefix, Arc::clone(path));
    }
    let ours = |address| Some(configured.path_with(&learnt, address)?.distance());
    let theirs = |address: IpAddr| Some(theirs.get_lpm(&address.into())?.1.distance());
    let mut random = Random::new(2);
    for _ in 0..VERIFIED_LOOKUPS {
        for address in [address_v4(&mut random), address_v6(&mut random)] {
            ensure!(
                ours(address) == theirs(address),
                "the tables differ about {address}"
            );
        }
    }
    Ok([
        (
            rate(address_v4, ours, clock),
            rate(address_v4, theirs, clock),
        ),
        (
            rate(address_v6, ours, clock),
            rate(address_v6, theirs, clock),
        ),
    ])
}

fn rate(
    address: impl Fn(&mut Random) -> IpAddr,
    lookup: impl Fn(IpAddr) -> Option<u8>,
    clock: Clock,
) -> f64 {
    let (mut random, started) = (Random::new(3), clock.now());
    for _ in 0..LOOKUPS {
        black_box(lookup(address(&mut random)));
    }
    per_second(LOOKUPS, clock.now() - started)
}

/// The time that a kernel takes to install `prefixes` over netlink, without acknowledgements.
pub(super) fn kernel_load(prefixes: &[IpNet], clock: Clock) -> Result<Duration> {
    let network = PairWitness::build()?;
    network.server.run(|| {
        let device = if_nametoindex("wan0")?;
        let message = |prefix: &IpNet| {
            let route = route(*prefix, device, gateway(*prefix, 11));
            wire::fpm::write(&mut Vec::new(), &route).to_vec()
        };
        let batches = prefixes.chunks(BATCH);
        let batches: Vec<Vec<u8>> = batches
            .map(|it| it.iter().flat_map(message).collect())
            .collect();
        let routing = Protocol::from(libc::NETLINK_ROUTE);
        let mut socket = Socket::new(Domain::from(libc::AF_NETLINK), Type::RAW, Some(routing))?;
        let started = clock.now();
        for batch in batches {
            socket.send(&batch)?;
        }
        let time = clock.now() - started;
        socket.set_nonblocking(true)?;
        match socket.read(&mut [0; 256]) {
            Err(nothing) if nothing.kind() == io::ErrorKind::WouldBlock => Ok(time),
            Ok(_) | Err(_) => bail!("the kernel has refused routes"),
        }
    })?
}
