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

use super::table::{random_address_v4, random_address_v6};
use super::{per_second, wan_next_hop};
use lab::topology::PairNetwork;
use lab::topology::pair_witness::{CLIENT, SERVER, ip_prefix};
use lab::zebra::bgp_route_message;

/// Number of timed lookups per table and address family.
const TIMED_LOOKUPS: usize = 10_000_000;
/// Number of lookups whose results are compared between Tandem's FIB and `prefix-trie` before the timing starts.
const VERIFIED_LOOKUPS: usize = 200_000;
/// Number of routes per system call.
const ROUTES_PER_SYSCALL: usize = 1_000;

/// Lookups per second of random addresses, in Tandem's FIB and in `prefix-trie`, for IPv4 and for IPv6.
///
/// Tandem's FIB is queried as by a session processor, together with the table of configured routes. Both read the path
/// that they find.
pub(super) fn measure_lookup_rates(prefixes: &[IpNet], clock: Clock) -> Result<[(f64, f64); 2]> {
    let path = |origin, distance| Path::new(origin, distance, Target::single_hop(Giid(2), None));
    let (mut configured, mut learnt) = (Fib::default(), Fib::default());
    for subnet in [ip_prefix(CLIENT, 24), ip_prefix(SERVER, 24)] {
        configured.insert_if_better(subnet, path(Origin::Connected, 0));
    }
    let mut theirs = JointPrefixMap::<IpNet, Arc<Path>>::new();
    let paths: Vec<_> = (1..=64)
        .map(|distance| Arc::new(path(Origin::Bgp, distance)))
        .collect();
    for (prefix, path) in prefixes.iter().zip(paths.iter().cycle()) {
        learnt.set(*prefix, Some(Arc::clone(path)));
        theirs.insert(*prefix, Arc::clone(path));
    }
    let ours = |address| {
        Some(
            configured
                .lookup_path_in_union(&learnt, address)?
                .distance(),
        )
    };
    let theirs = |address: IpAddr| Some(theirs.get_lpm(&address.into())?.1.distance());
    let mut random = Random::new(2);
    for _ in 0..VERIFIED_LOOKUPS {
        for address in [
            random_address_v4(&mut random),
            random_address_v6(&mut random),
        ] {
            ensure!(
                ours(address) == theirs(address),
                "the tables differ about {address}"
            );
        }
    }
    Ok([
        (
            lookups_per_second(random_address_v4, ours, clock),
            lookups_per_second(random_address_v4, theirs, clock),
        ),
        (
            lookups_per_second(random_address_v6, ours, clock),
            lookups_per_second(random_address_v6, theirs, clock),
        ),
    ])
}

fn lookups_per_second(
    address: impl Fn(&mut Random) -> IpAddr,
    lookup: impl Fn(IpAddr) -> Option<u8>,
    clock: Clock,
) -> f64 {
    let (mut random, started) = (Random::new(3), clock.now());
    for _ in 0..TIMED_LOOKUPS {
        black_box(lookup(address(&mut random)));
    }
    per_second(TIMED_LOOKUPS, clock.now() - started)
}

/// The time that a kernel takes to install `prefixes` over netlink, without acknowledgements.
pub(super) fn time_kernel_load(prefixes: &[IpNet], clock: Clock) -> Result<Duration> {
    let network = PairNetwork::build()?;
    network.server.run(|| {
        let device = if_nametoindex("wan0")?;
        let message = |prefix: &IpNet| {
            let route = bgp_route_message(*prefix, device, wan_next_hop(*prefix, 11));
            wire::fpm::write(&mut Vec::new(), &route).to_vec()
        };
        let batches = prefixes.chunks(ROUTES_PER_SYSCALL);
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
