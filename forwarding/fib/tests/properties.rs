//! Property tests of the FIB against a linear search.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use fib::{Fib, NextHop, Origin, Path, Route, Target};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use proptest::prelude::*;
use types::{Endpoint, FlowKey, Giid, Protocol};

type RouteChange = (IpNet, Option<Path>);
type ReferenceTable = BTreeMap<IpNet, Path>;

proptest! {
    #[test]
    fn lookup_matches_a_linear_search(
        changes in arbitrary_changes(),
        destinations in prop::collection::vec(arbitrary_address(), 30),
    ) {
        let (fib, model) = build_fib_and_model(&changes);
        let edges = model.keys().flat_map(|prefix| [prefix.network(), prefix.broadcast()]);
        for destination in edges.chain(destinations) {
            prop_assert_eq!(fib.lookup(destination).map(to_owned_route), linear_longest_match(&model, destination));
        }
        prop_assert!(fib.iter().map(to_owned_route).eq(model.clone()));
        for origin in Origin::ALL {
            let count = model.values().filter(|path| path.origin() == origin).count();
            prop_assert_eq!(fib.count_by_origin(origin), count);
        }
    }

    #[test]
    fn changing_a_clone_leaves_the_original_table_unchanged(first in arbitrary_changes(), then in arbitrary_changes()) {
        let (version, model) = build_fib_and_model(&first);
        let mut next = version.clone();
        for (prefix, path) in then.into_iter().chain(first.into_iter().map(|(prefix, _)| (prefix, None))) {
            next.set(prefix, path.map(Arc::new));
        }
        prop_assert!(version.iter().map(to_owned_route).eq(model));
    }

    #[test]
    fn combined_lookup_uses_the_better_path_of_each_prefix(
        one in arbitrary_changes(),
        other in arbitrary_changes(),
        destinations in prop::collection::vec(arbitrary_address(), 30),
    ) {
        let ((one, mut model), (other, others)) = (build_fib_and_model(&one), build_fib_and_model(&other));
        let rank = |path: &Path| (path.distance(), path.origin(), path.target().clone());
        let mut offered = one.clone();
        for (prefix, path) in others {
            offered.insert_if_better(prefix, path.clone());
            if model.get(&prefix).is_none_or(|known| rank(&path) < rank(known)) {
                model.insert(prefix, path);
            }
        }
        for destination in destinations {
            prop_assert_eq!(one.lookup_in_union(&other, destination).map(to_owned_route), linear_longest_match(&model, destination));
            prop_assert_eq!(one.lookup_path_in_union(&other, destination), one.lookup_in_union(&other, destination).map(|it| &**it.path));
        }
        prop_assert!(one.iter_union(&other).map(to_owned_route).eq(model.clone()));
        prop_assert!(offered.iter().map(to_owned_route).eq(model));
    }

    #[test]
    fn checksum_depends_on_the_routes_but_not_on_their_order_or_age(changes in arbitrary_changes(), at: prop::sample::Index) {
        let (fib, model) = build_fib_and_model(&changes);
        let later = |(prefix, path): (IpNet, Path)| (prefix, Some(path.with_learned_time(7)));
        let mut rebuilt: Vec<_> = model.into_iter().rev().map(later).collect();
        prop_assert_eq!(build_fib_and_model(&rebuilt).0.checksum(), fib.checksum());
        prop_assume!(!rebuilt.is_empty());
        let (prefix, _) = rebuilt.swap_remove(at.index(rebuilt.len()));
        prop_assert_ne!(build_fib_and_model(&rebuilt).0.checksum(), fib.checksum());
        rebuilt.push((prefix, Some(Path::new(Origin::Rip, 120, Target::Blackhole))));
        prop_assert_ne!(build_fib_and_model(&rebuilt).0.checksum(), fib.checksum());
    }

    #[test]
    fn deltas_of_any_size_converge_and_contain_only_changed_routes(
        known in arbitrary_changes(),
        then in arbitrary_changes(),
        most in 1..20_usize,
        first_turn: u8,
    ) {
        let (mut fib, before) = build_fib_and_model(&known);
        let (wanted, after) = build_fib_and_model(&[known, then].concat());
        let prefixes: std::collections::BTreeSet<_> = before.keys().chain(after.keys()).collect();
        let different = prefixes.into_iter().filter(|prefix| before.get(prefix) != after.get(prefix)).count();
        let mut transferred = 0;
        for turn in (first_turn..=u8::MAX).chain(0..first_turn) {
            let (delta, is_all) = fib.limited_delta_to(&wanted, most, turn);
            let written = postcard::to_vec(&delta)?;
            prop_assert!(delta.len() <= most && written.len() <= delta.max_encoded_len() + 2);
            fib.apply(&postcard::from_bytes(&written)?);
            transferred += delta.len();
            prop_assert_eq!(is_all, fib == wanted);
        }
        prop_assert_eq!(transferred, different);
        prop_assert_eq!(postcard::from_bytes::<Fib>(&postcard::to_vec(&fib)?)?, wanted);
    }
}

#[test]
fn paths_with_small_field_values_have_distinct_checksums() {
    let mut seen = std::collections::BTreeMap::new();
    for (distance, interface) in (0..32).flat_map(|distance| (0..32).map(move |it| (distance, it)))
    {
        for gateway in [None, Some([0, 0, 0, 0].into()), Some([0, 0, 0, 1].into())] {
            let path = Path::new(
                Origin::Connected,
                distance,
                Target::single_hop(Giid(interface), gateway),
            );
            let mut fib = Fib::default();
            fib.insert_if_better(Ipv4Net::default().into(), path.clone());
            assert_eq!(seen.insert(fib.checksum(), path), None);
        }
    }
}

#[test]
fn default_route_matches_only_its_own_address_family() {
    let mut fib = Fib::default();
    let nowhere = Path::new(Origin::Static, 1, Target::Blackhole);
    fib.insert_if_better(Ipv4Net::default().into(), nowhere);
    assert!(fib.lookup([203, 0, 113, 1].into()).is_some());
    assert!(fib.lookup(IpAddr::from([0_u16; 8])).is_none());
}

#[test]
fn next_hop_is_the_gateway_or_the_on_link_destination() {
    let (key, gateway) = (flow_key(1), IpAddr::from([192, 0, 2, 1]));
    let neighbor = |target| {
        let hop = Path::new(Origin::Static, 1, target).select_hop_on_allowed_interface(
            key.dst.ip,
            &key,
            |_| true,
        );
        hop.map(|hop| hop.neighbor)
    };
    assert_eq!(
        neighbor(Target::single_hop(Giid(4), Some(gateway))),
        Some(gateway)
    );
    assert_eq!(
        neighbor(Target::single_hop(Giid(4), None)),
        Some(key.dst.ip)
    );
    assert_eq!(neighbor(Target::Blackhole), None);
}

#[test]
fn sessions_spread_by_weight_and_only_those_of_a_lost_next_hop_move() {
    let hops = [(1, 1), (2, 3), (3, 4)].map(|(interface, weight)| NextHop {
        interface: Giid(interface),
        gateway: None,
        weight,
    });
    let path = Path::new(Origin::Bgp, 20, Target::Hops(hops.to_vec()));
    let egress = |port, without| {
        let key = flow_key(port);
        let hop = path.select_hop_on_allowed_interface(key.dst.ip, &key, |interface| {
            interface != Giid(without)
        });
        hop.map(|hop| hop.interface.0)
    };
    for (interface, share) in [(1, 1_000), (2, 3_000), (3, 4_000)] {
        let ports = (0..8_000).filter(|port| egress(*port, 0) == Some(interface));
        assert!(ports.count().abs_diff(share) < 150, "{interface}");
    }
    for port in 0..8_000 {
        let (before, after) = (egress(port, 0), egress(port, 3));
        assert!(after != Some(3) && (before == after || before == Some(3)));
    }
}

fn flow_key(port: u16) -> FlowKey {
    FlowKey {
        src: Endpoint::new([192, 0, 2, 100].into(), port),
        dst: Endpoint::new([198, 51, 100, 9].into(), 443),
        protocol: Protocol::TCP,
    }
}

fn arbitrary_address() -> impl Strategy<Value = IpAddr> {
    // Few bits vary, so that prefixes nest and overlap.
    prop_oneof![
        any::<u32>().prop_map(|bits| Ipv4Addr::from_bits(0xc612_0000 | bits & 0x0001_8187).into()),
        any::<u32>().prop_map(|bits| Ipv4Addr::from_bits(bits).into()),
        any::<u8>().prop_map(|low| Ipv6Addr::from_bits(0x2001_0db8 << 96 | u128::from(low)).into()),
    ]
}

fn arbitrary_prefix() -> impl Strategy<Value = IpNet> {
    (arbitrary_address(), 0..=44_u8).prop_map(|(address, from_end)| match address {
        IpAddr::V4(ip) => Ipv4Net::new_assert(ip, 32_u8.saturating_sub(from_end)).into(),
        IpAddr::V6(ip) => Ipv6Net::new_assert(ip, 128_u8.saturating_sub(from_end * 3)).into(),
    })
}

fn arbitrary_changes() -> impl Strategy<Value = Vec<RouteChange>> {
    let hop = (0..3_u16, prop::option::of(arbitrary_address()));
    let target = prop_oneof![
        Just(Target::Blackhole),
        hop.prop_map(|(interface, gateway)| Target::single_hop(Giid(interface), gateway)),
    ];
    let origin = prop::sample::select(&[Origin::Connected, Origin::Static, Origin::Bgp][..]);
    let path = (origin, 0..3_u8, target)
        .prop_map(|(origin, distance, target)| Path::new(origin, distance, target));
    prop::collection::vec(
        (arbitrary_prefix(), prop::option::weighted(0.7, path)),
        0..80,
    )
}

fn build_fib_and_model(changes: &[RouteChange]) -> (Fib, ReferenceTable) {
    let (mut fib, mut model) = (Fib::default(), ReferenceTable::new());
    for (prefix, path) in changes {
        let before = match path {
            Some(path) => model.insert(prefix.trunc(), path.clone()),
            None => model.remove(&prefix.trunc()),
        };
        let replaced = fib.set(*prefix, path.clone().map(Arc::new));
        assert_eq!(replaced.as_deref(), before.as_ref());
    }
    (fib, model)
}

fn linear_longest_match(model: &ReferenceTable, destination: IpAddr) -> Option<(IpNet, Path)> {
    let covering = model
        .iter()
        .filter(|(prefix, _)| prefix.contains(&destination));
    let best = covering.max_by_key(|(prefix, _)| prefix.prefix_len());
    best.map(|(prefix, path)| (*prefix, path.clone()))
}

fn to_owned_route(route: Route<'_>) -> (IpNet, Path) {
    (route.prefix, Path::clone(route.path))
}
