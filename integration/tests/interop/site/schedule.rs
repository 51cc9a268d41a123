//! Draws a site and its rounds of faults from a seed.

use std::time::Duration;

use anyhow::{Context as _, Result};
use lab::topology::Side;

use super::faults::{Fault, LinkFault, NodeFault, ProviderFault};
use super::layout::{HA, Layout, Site};

/// In a [`Round`], denotes the node that is active when the round starts.
pub(super) const ACTIVE: Side = Side::A;
pub(super) const STANDBY: Side = Side::B;

const YEAR_HOURS: i32 = 365 * 24;
/// The third step passes the renewal time of certificates, and the fourth their expiry.
const CLOCK_STEPS_HOURS: [i32; 5] = [1, -1, YEAR_HOURS * 3 / 4, 11 * YEAR_HOURS, -50 * YEAR_HOURS];

/// Faults that destroy a node's data. They are never combined with others, because the model cannot tell when the node
/// has resynced from its peer.
pub(super) const DATA_LOSS: [NodeFault; 2] = [
    NodeFault::BootWithDamagedStore,
    NodeFault::BootWithDamagedLeases,
];

pub(super) struct Schedule {
    pub(super) site: Site,
    pub(super) rounds: Vec<Round>,
}

/// A commit, one or two faults, and their repair. The pair is protected before and after.
#[derive(Debug, Default)]
pub(super) struct Round {
    pub(super) faults: Vec<Fault>,
    /// The time between two faults.
    pub(super) gap: Duration,
    /// The node on which another commit starts just before the last fault.
    pub(super) racing_commit: Option<Side>,
    pub(super) repairs_in_reverse: bool,
    /// How the active node is killed once the pair is protected again.
    pub(super) kill: Option<NodeFault>,
}

impl Schedule {
    /// Generates a site and rounds with at least `count` faults. The kills that test a `protected` verdict are
    /// additional.
    pub(super) fn draw(seed: u64, count: usize) -> Result<Self> {
        let mut random = Random(seed);
        let mut site = Site::new(match seed % 3 {
            0 => Layout::Setup,
            1 => Layout::Extended,
            _ => Layout::Office,
        });
        site.has_witness = seed % 2 == 1;
        site.allows_xdp = random.one_in(2);
        let (mut rounds, mut drawn) = (Vec::new(), 0);
        while drawn < count {
            let faults = random.faults(site)?;
            drawn += faults.len();
            site.steps_clocks |= faults
                .iter()
                .any(|it| matches!(it, Fault::Node(_, NodeFault::ClockStep { .. })));
            let kill = random.pick(&[NodeFault::PowerCut, NodeFault::Killed])?;
            rounds.push(Round {
                faults,
                gap: Duration::from_millis(random.pick(&[0, 300, 2_000, 5_000])?),
                racing_commit: random.pick(&[None, None, Some(ACTIVE), Some(STANDBY)])?,
                repairs_in_reverse: random.one_in(2),
                kill: (random.one_in(3) || drawn >= count).then_some(kill),
            });
        }
        Ok(Self { site, rounds })
    }
}

/// The faults that apply to `site`, in groups that are equally likely.
fn catalogue(site: Site, target: Side) -> Vec<Vec<Fault>> {
    use LinkFault::{CannotReceive, CannotSend, Dead, Pulled, Removed};
    let layout = site.layout;
    let node = |faults: &[NodeFault]| faults.iter().map(|it| Fault::Node(target, *it)).collect();
    let links = |devices: &[&'static str], faults: &[LinkFault]| {
        let on = |device| {
            faults
                .iter()
                .map(move |it| Fault::Node(target, NodeFault::Link(device, *it)))
        };
        devices.iter().copied().flat_map(on).collect()
    };
    let shared: Vec<_> = layout
        .devices()
        .into_iter()
        .filter(|it| *it != HA)
        .collect();
    let vlans: Vec<_> = layout
        .lans()
        .iter()
        .filter_map(|it| it.vlan.map(NodeFault::DeadVlan))
        .collect();
    let mut providers = Vec::new();
    for uplink in layout.uplinks() {
        let fault = |it| Fault::Provider(uplink.device, it);
        providers.push(fault(ProviderFault::Dead));
        providers.extend(uplink.uses_dhcp.then_some(fault(ProviderFault::DhcpDown)));
        // Without probes, a failure beyond the gateway is a known issue.
        providers.extend(
            layout
                .has_path_probes()
                .then_some(fault(ProviderFault::NoTransit)),
        );
    }
    let mut servers = vec![Fault::ResolverDown];
    servers.extend(site.has_witness.then_some(Fault::WitnessOff));
    let mut groups: Vec<Vec<Fault>> = vec![
        node(&[NodeFault::PowerCut, NodeFault::Reboot]),
        node(&[NodeFault::Killed, NodeFault::Paused]),
        node(&[NodeFault::BootWithoutHaAddress, NodeFault::Isolated]),
        node(&[NodeFault::DiskFull, NodeFault::BootWithReadOnlyDisk]),
        node(&[
            NodeFault::DnsmasqKilled,
            NodeFault::DnsmasqHung,
            NodeFault::DnsmasqMissing,
        ]),
        node(&CLOCK_STEPS_HOURS.map(|hours| NodeFault::ClockStep { hours })),
        node(&vlans),
        links(&shared, &[Pulled, Removed]),
        links(&shared, &[Dead]),
        links(&shared, &[CannotReceive, CannotSend]),
        links(&[HA], &[Pulled, Removed, Dead, CannotReceive, CannotSend]),
        [false, true]
            .map(|with_ha_link| Fault::SwitchOff { with_ha_link })
            .to_vec(),
        providers,
        servers,
    ];
    groups.retain(|it| !it.is_empty());
    groups
}

/// The `SplitMix64` generator.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.next().is_multiple_of(count)
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> Result<T> {
        let index = usize::try_from(self.next() >> 32)?.checked_rem(choices.len());
        index
            .and_then(|it| choices.get(it))
            .cloned()
            .context("nothing to pick from")
    }

    fn fault(&mut self, site: Site, target: Side) -> Result<Fault> {
        let group = self.pick(&catalogue(site, target))?;
        self.pick(&group)
    }

    /// Picks one fault or two related ones. Independent picks would rarely hit both nodes alike, or a node whose peer
    /// is down.
    fn faults(&mut self, site: Site) -> Result<Vec<Fault>> {
        let target = self.pick(&[ACTIVE, ACTIVE, STANDBY])?;
        let fault = self.fault(site, target)?;
        let mut faults = match self.next() % 8 {
            0 => vec![fault, fault.mirrored()],
            1 => vec![Fault::Node(target.other(), NodeFault::PowerCut), fault],
            2 => vec![fault, self.fault(site, target)?],
            3 | 4 => vec![fault, self.fault(site, target.other())?],
            5 if self.one_in(2) => vec![Fault::Node(target, self.pick(&DATA_LOSS)?)],
            _ => vec![fault],
        };
        faults.dedup();
        Ok(faults)
    }
}
