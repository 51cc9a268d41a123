//! Tests of link checks, with two nodes on one simulated trunk.

use super::Connectivity::{HostsReachable, Isolated, Partitioned, PeerReachable, Silent, Untested};
use super::*;

/// Decides whether a frame is delivered, given its VLAN, source station and destination station. Stations 0 and 1 are
/// the nodes; 2 and 3 are hosts.
type DeliveryFilter<'a> = &'a dyn Fn(u16, usize, usize) -> bool;

struct SimulatedPair {
    nodes: [DeviceCheck; 2],
    active: usize,
    was_isolated: [bool; 2],
    trials: usize,
    has_address: bool,
    kind: NetworkKind,
}

impl SimulatedPair {
    fn new(vlans: u8, hosts: &[u8]) -> Self {
        Self::start(vlans, hosts, NetworkKind::Ordinary)
    }

    /// A pair on each kind of line, whose provider is station 2.
    fn on_each_line() -> [Self; 2] {
        [NetworkKind::EthernetLine, NetworkKind::PppoeLine].map(|it| Self::start(1, &[2], it))
    }

    fn start(vlans: u8, hosts: &[u8], kind: NetworkKind) -> Self {
        let lists: Vec<Vec<IpAddr>> = (0..vlans)
            .map(|vlan| hosts.iter().map(|it| [198, 18, vlan, *it].into()).collect())
            .collect();
        let mut nodes: [DeviceCheck; 2] = Default::default();
        for node in &mut nodes {
            node.configure(
                (0..).map(Giid).zip(lists.iter().map(Vec::as_slice)),
                |_| kind,
                true,
            );
        }
        let mut pair = Self {
            nodes,
            active: 0,
            was_isolated: [false; 2],
            trials: 0,
            has_address: true,
            kind,
        };
        pair.run_ticks(30, &|_, _, _| true);
        assert!(
            pair.nodes
                .iter()
                .flat_map(DeviceCheck::states)
                .all(|it| it.1 == PeerReachable)
        );
        pair
    }

    fn run_ticks(&mut self, ticks: u32, passes: DeliveryFilter<'_>) -> [Connectivity; 2] {
        for node in (0..ticks).flat_map(|_| [0, 1]) {
            let reached: Vec<_> = self.nodes[1 - node].reachable_hosts().collect();
            for (interface, host) in self.nodes[1 - node].unanswered_hosts().collect::<Vec<_>>() {
                self.nodes[node].add_probe_target_from_peer(interface, host);
            }
            let frames = self.nodes[node].tick(TickInputs {
                has_carrier: true,
                has_address: self.has_address,
                is_active: node == self.active,
                peer_reachable_hosts: Some(&reached),
            });
            assert!(
                frames
                    .iter()
                    .filter(|it| matches!(it, LinkCheckFrame::Probe(..)))
                    .count()
                    <= 2
            );
            assert!(!self.kind.is_line() || node == self.active || frames.is_empty());
            for frame in frames {
                self.deliver(node, frame, passes);
            }
            self.was_isolated[node] |= self.nodes[node].states().any(|it| it.1 == Isolated);
            if self.nodes[node].is_test_switchover_due() {
                (self.active, self.trials) = (1 - node, self.trials + 1);
            }
        }
        self.nodes
            .each_ref()
            .map(|it| it.states().next().unwrap().1)
    }

    fn deliver(&mut self, from: usize, frame: LinkCheckFrame, passes: DeliveryFilter<'_>) {
        match frame {
            LinkCheckFrame::Hello {
                interface,
                receives_peer_hellos,
                ..
            } if passes(interface.0, from, 1 - from) => {
                let handle = if self.kind.is_line() && from == self.active {
                    DeviceCheck::on_line_hello
                } else {
                    DeviceCheck::on_hello
                };
                if let Some(reply) = handle(
                    &mut self.nodes[1 - from],
                    interface,
                    MacAddr([2; 6]),
                    receives_peer_hellos,
                ) {
                    self.deliver(1 - from, reply, passes);
                }
            }
            LinkCheckFrame::Probe(Giid(vlan), IpAddr::V4(ip)) => {
                let host = usize::from(ip.octets()[3]);
                if host < 4 && passes(vlan, from, host) && passes(vlan, host, from) {
                    self.nodes[from].on_probe_reply(ip.into());
                }
            }
            LinkCheckFrame::PppoeEcho(interface) => {
                if passes(interface.0, from, 2) && passes(interface.0, 2, from) {
                    self.nodes[from].on_pppoe_echo_reply(interface);
                }
            }
            LinkCheckFrame::Hello { .. } | LinkCheckFrame::Probe(..) => {}
        }
    }
}

#[test]
fn silent_line_is_suspect_until_the_peer_tests_it() {
    let is_suspect = |pair: &SimulatedPair| pair.nodes[pair.active].suspect_networks().count() == 1;
    let dead = |_, _, _| false;
    for mut pair in SimulatedPair::on_each_line() {
        assert!(!is_suspect(&pair));
        pair.run_ticks(MAX_MISSED_HELLOS, &dead);
        while pair.trials == 0 {
            assert!(is_suspect(&pair));
            pair.run_ticks(1, &dead);
        }
        assert!(!is_suspect(&pair), "the line is silent on both nodes");
    }
}

#[test]
fn port_failure_in_either_direction_counts_as_link_down_only_on_its_own_node() {
    for vlans in [1, 3, 200] {
        for (sends, receives) in [(false, false), (true, false), (false, true)] {
            let mut pair = SimulatedPair::new(vlans, &[2]);
            let passes = |_, from, to| (sends || from != 0) && (receives || to != 0);
            pair.run_ticks(if receives && vlans > 16 { 14 } else { 7 }, &passes);
            for _ in 0..100 {
                assert!(
                    pair.nodes[0].counts_as_link_down(),
                    "{vlans} {sends} {receives}"
                );
                pair.run_ticks(1, &passes);
            }
            assert_eq!(pair.run_ticks(12, &|_, _, _| true), [PeerReachable; 2]);
            assert_eq!(pair.was_isolated, [true, false]);
        }
    }
}

#[test]
fn one_isolated_vlan_does_not_mark_the_whole_device_down() {
    for (vlans, ticks) in [(3, 7), (200, 35)] {
        let mut pair = SimulatedPair::new(vlans, &[2]);
        let states = pair.run_ticks(ticks, &|vlan, from, to| vlan != 0 || (from != 1 && to != 1));
        assert_eq!(states, [HostsReachable, Isolated]);
        assert!(!pair.nodes[1].counts_as_link_down());
    }
}

#[test]
fn link_check_detects_isolation_when_only_the_last_of_many_probed_hosts_replies() {
    let hosts: Vec<_> = (10..40).chain([2]).collect();
    assert_eq!(
        SimulatedPair::new(1, &hosts).run_ticks(23, &|_, from, to| from != 0 && to != 0),
        [Isolated, HostsReachable]
    );
}

#[test]
fn link_check_reports_neither_node_isolated_when_the_shared_switch_fails() {
    let mut pair = SimulatedPair::new(3, &[2]);
    assert_eq!(pair.run_ticks(300, &|_, _, _| false), [Silent; 2]);
    assert_eq!(pair.run_ticks(6, &|_, _, _| true), [PeerReachable; 2]);
    assert_eq!((pair.was_isolated, pair.trials), ([false; 2], 0));
}

#[test]
fn a_flapping_gateway_isolates_neither_node_where_hellos_are_filtered() {
    let mut pair = SimulatedPair::new(1, &[2]);
    for ticks in 1..40 {
        assert_eq!(
            pair.run_ticks(6 + ticks % 7, &|_, from, to| from + to > 1),
            [HostsReachable; 2]
        );
        pair.run_ticks(ticks, &|_, _, _| false);
    }
    assert_eq!(pair.was_isolated, [false; 2]);
}

#[test]
fn link_check_reports_a_partition_when_each_node_reaches_different_hosts() {
    let mut pair = SimulatedPair::new(1, &[2, 3]);
    assert_eq!(
        pair.run_ticks(40, &|_, from, to| from % 2 == to % 2),
        [Partitioned; 2]
    );
    assert_eq!(pair.was_isolated, [false; 2]);
}

#[test]
fn silent_device_without_hosts_to_probe_causes_one_test_switchover_per_node() {
    let mut pair = SimulatedPair::new(1, &[]);
    assert_eq!(pair.run_ticks(40, &|_, _, _| false), [Untested; 2]);
    assert_eq!(pair.active, 1);
    pair.run_ticks(3_000, &|_, _, _| false);
    assert_eq!((pair.active, pair.trials), (0, 2));
}

#[test]
fn a_standby_that_knows_no_host_probes_those_of_its_peer() {
    let mut pair = SimulatedPair::new(1, &[]);
    let hosts = [10, 11, 12, 13, 14, 15, 2].map(|it| IpAddr::from([198, 18, 0, it]));
    pair.nodes[0].configure(
        [(Giid(0), &hosts[..])].into_iter(),
        |_| NetworkKind::Ordinary,
        false,
    );
    assert_eq!(
        pair.run_ticks(20, &|_, _, to| to != 0),
        [Isolated, HostsReachable]
    );
}

#[test]
fn after_the_ports_of_both_nodes_fail_only_the_unrepaired_one_is_isolated() {
    let hosts: Vec<_> = (10..40).chain([2]).collect();
    for delay in 40..120 {
        let mut pair = SimulatedPair::new(1, &hosts);
        assert_eq!(
            pair.run_ticks(25, &|_, from, _| from != 0),
            [Isolated, HostsReachable]
        );
        assert_eq!(pair.run_ticks(delay, &|_, from, _| from > 1), [Silent; 2]);
        assert_eq!(
            pair.run_ticks(8, &|_, from, _| from != 1),
            [HostsReachable, Isolated]
        );
    }
}

#[test]
fn test_switchovers_repeat_at_growing_intervals_without_a_dhcp_lease() {
    let mut pair = SimulatedPair::new(1, &[]);
    pair.has_address = false;
    pair.run_ticks(400, &|_, _, _| false);
    assert_eq!((pair.active, pair.trials), (1, 3));
    pair.run_ticks(18_000, &|_, _, _| false);
    assert!((15..25).contains(&pair.trials), "{}", pair.trials);
}

#[test]
fn dead_port_on_a_providers_line_isolates_its_node_and_leaves_the_other_active() {
    for dead in [0, 1] {
        let faults = [(false, false), (true, false), (false, true)].into_iter();
        for (mut pair, (sends, receives)) in
            faults.flat_map(|fault| SimulatedPair::on_each_line().map(|it| (it, fault)))
        {
            let passes = |_, from, to| (sends || from != dead) && (receives || to != dead);
            for ticks in [30, 300] {
                pair.run_ticks(ticks, &passes);
                assert!(
                    pair.nodes[dead].counts_as_link_down(),
                    "{dead} {sends} {receives}"
                );
                assert_eq!((pair.active, pair.trials), (1 - dead, 1 - dead));
            }
            assert_eq!(pair.run_ticks(3, &|_, _, _| true), [PeerReachable; 2]);
            assert!(!pair.was_isolated[1 - dead]);
        }
    }
}

#[test]
fn silent_provider_causes_no_test_switchover() {
    for mut pair in SimulatedPair::on_each_line() {
        assert_eq!(pair.run_ticks(300, &|_, _, to| to != 2), [PeerReachable; 2]);
        assert_eq!(pair.trials, 0);
    }
}

#[test]
fn nodes_take_turns_on_a_dead_line_until_one_reaches_the_provider() {
    for mut pair in SimulatedPair::on_each_line() {
        assert_eq!(pair.run_ticks(3_000, &|_, _, _| false), [Silent; 2]);
        assert!((10..25).contains(&pair.trials), "{}", pair.trials);
        let dead = pair.active;
        pair.run_ticks(1_700, &|_, from, to| from != dead && to != dead);
        assert!(pair.active != dead && pair.nodes[dead].counts_as_link_down());
    }
}
