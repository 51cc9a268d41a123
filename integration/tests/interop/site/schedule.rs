//! Generates a site and its rounds of faults from a seed.

use std::time::Duration;

use anyhow::{Context as _, Result};
use lab::topology::Side;

use super::faults::{Fault, LinkFault, NodeFault, ProviderFault};
use super::layout::{HA_DEVICE, SiteLayout, SiteSpec, WAN_DEVICE};

/// In a [`FaultRound`], denotes the node that is active when the round starts.
pub(super) const ACTIVE_SIDE: Side = Side::A;
pub(super) const STANDBY_SIDE: Side = Side::B;

const HOURS_PER_YEAR: i32 = 365 * 24;
/// The wall-clock steps that a fault can apply, in hours. The third passes the renewal time of certificates, and the
/// fourth their expiry.
const CLOCK_STEPS_HOURS: [i32; 5] = [
    1,
    -1,
    HOURS_PER_YEAR * 3 / 4,
    11 * HOURS_PER_YEAR,
    -50 * HOURS_PER_YEAR,
];

/// Faults that destroy a node's data. They are never combined with others, because the model cannot tell when the node
/// has resynced from its peer.
pub(super) const DATA_LOSS_FAULTS: [NodeFault; 2] = [
    NodeFault::BootWithDamagedStore,
    NodeFault::BootWithDamagedLeases,
];

pub(super) struct FaultSchedule {
    pub(super) site: SiteSpec,
    pub(super) rounds: Vec<FaultRound>,
}

/// One round of the whole-site test: a commit, one or two faults, and their repair. The pair is protected before and
/// after.
#[derive(Debug, Default)]
pub(super) struct FaultRound {
    pub(super) faults: Vec<Fault>,
    /// The time between two faults.
    pub(super) delay_between_faults: Duration,
    /// The node on which another commit starts just before the last fault.
    pub(super) node_committing_during_faults: Option<Side>,
    pub(super) repairs_in_reverse: bool,
    /// The fault with which to kill the active node once the pair is protected again, if any.
    pub(super) active_node_kill_after_recovery: Option<NodeFault>,
}

impl FaultSchedule {
    /// Generates a site and rounds with at least `count` faults. The kills that test a `protected` verdict are
    /// additional.
    pub(super) fn generate(seed: u64, count: usize) -> Result<Self> {
        let mut random = Random::new(seed);
        let mut site = SiteSpec::new(match seed % 8 {
            0 | 3 => SiteLayout::Setup,
            1 | 4 => SiteLayout::Extended,
            2 | 5 => SiteLayout::Office,
            _ => SiteLayout::Broadband,
        });
        site.has_witness = seed % 2 == 1;
        site.allows_xdp = random.true_once_in(2);
        let (mut rounds, mut drawn) = (Vec::new(), 0);
        while drawn < count {
            let faults = random.pick_related_faults(site)?;
            drawn += faults.len();
            site.uses_faketime |= faults
                .iter()
                .any(|it| matches!(it, Fault::Node(_, NodeFault::ClockStep { .. })));
            site.has_hanging_disks |= faults
                .iter()
                .any(|it| matches!(it, Fault::Node(_, NodeFault::DiskHung)));
            let kill = random.pick(&[
                NodeFault::PowerCut,
                NodeFault::PowerCutWithDirectHaCable,
                NodeFault::Killed,
            ])?;
            rounds.push(FaultRound {
                faults,
                delay_between_faults: Duration::from_millis(random.pick(&[0, 300, 2_000, 5_000])?),
                node_committing_during_faults: random.pick(&[
                    None,
                    None,
                    Some(ACTIVE_SIDE),
                    Some(STANDBY_SIDE),
                ])?,
                repairs_in_reverse: random.true_once_in(2),
                active_node_kill_after_recovery: (random.true_once_in(3) || drawn >= count)
                    .then_some(kill),
            });
        }
        Ok(Self { site, rounds })
    }
}

/// The faults that apply to `site`, in groups that are equally likely.
fn fault_catalogue(site: SiteSpec, target: Side) -> Vec<Vec<Fault>> {
    use LinkFault::{CannotReceive, CannotSend, DeviceRemoved, DropsAllFrames, Unplugged};
    use NodeFault::{PowerCut, PowerCutWithDirectHaCable, Reboot};
    let layout = site.layout;
    let node = |faults: &[NodeFault]| faults.iter().map(|it| Fault::Node(target, *it)).collect();
    let links = |devices: &[&'static str], faults: &[LinkFault]| {
        let on = |device| {
            let fault = move |it: &LinkFault| Fault::Node(target, NodeFault::Link(device, *it));
            faults.iter().map(fault)
        };
        devices.iter().copied().flat_map(on).collect()
    };
    let devices = layout.devices().into_iter();
    let shared: Vec<_> = devices.filter(|it| *it != HA_DEVICE).collect();
    let lans = layout.lans();
    let vlan_ids = lans.iter().filter_map(|it| it.vlan);
    let vlans: Vec<_> = vlan_ids.map(NodeFault::DeadVlan).collect();
    let mut servers = vec![Fault::ResolverDown];
    servers.extend(site.has_witness.then_some(Fault::WitnessOff));
    let switch_off = [false, true].map(|with_ha_link| Fault::SwitchOff { with_ha_link });
    let mut groups: Vec<Vec<Fault>> = vec![
        node(&[PowerCut, PowerCutWithDirectHaCable, Reboot]),
        node(&[NodeFault::Killed, NodeFault::Paused]),
        node(&[
            NodeFault::BootWithoutHaAddress,
            NodeFault::BootBehindBlockedPorts,
            NodeFault::Isolated,
        ]),
        node(&[NodeFault::DiskFull, NodeFault::BootWithReadOnlyDisk]),
        node(&[
            NodeFault::DnsmasqKilled,
            NodeFault::DnsmasqHung,
            NodeFault::DnsmasqMissing,
        ]),
        node(&CLOCK_STEPS_HOURS.map(|hours| NodeFault::ClockStep { hours })),
        node(&vlans),
        links(&shared, &[Unplugged, DeviceRemoved]),
        links(&shared, &[DropsAllFrames]),
        links(&shared, &[CannotReceive, CannotSend]),
        links(
            &[HA_DEVICE],
            &[
                Unplugged,
                DeviceRemoved,
                DropsAllFrames,
                CannotReceive,
                CannotSend,
            ],
        ),
        switch_off.to_vec(),
        provider_faults(layout),
        pppoe_session_faults(layout),
        servers,
    ];
    groups.retain(|it| !it.is_empty());
    groups
}

fn provider_faults(layout: SiteLayout) -> Vec<Fault> {
    let mut providers = Vec::new();
    for uplink in layout.uplinks() {
        let fault = |it| Fault::Provider(uplink.device, it);
        providers.push(fault(ProviderFault::Unreachable));
        providers.extend(uplink.uses_dhcp.then_some(fault(ProviderFault::DhcpDown)));
        // Only probes can judge an uplink that no session uses.
        let is_judged = uplink.device == WAN_DEVICE || layout.probes_hosts_beyond_gateways();
        providers.extend(is_judged.then_some(fault(ProviderFault::NoTransit)));
    }
    providers
}

fn pppoe_session_faults(layout: SiteLayout) -> Vec<Fault> {
    use ProviderFault::{EndsSession, LosesSession, NewAddress};
    let lines = layout.uplinks().into_iter().filter(|it| it.uses_pppoe);
    lines
        .flat_map(|line| {
            [EndsSession, LosesSession, NewAddress].map(|it| Fault::Provider(line.device, it))
        })
        .collect()
}

/// The change of subnet on the DHCP uplink. It is never combined with other faults, because the model cannot tell
/// whether the router has had a chance to get the new lease.
pub(super) fn uplink_subnet_change_fault(layout: SiteLayout) -> Result<Fault> {
    let uplink = layout.uplinks().into_iter().find(|it| it.uses_dhcp);
    let device = uplink.context("the layout has no DHCP uplink")?.device;
    Ok(Fault::Provider(device, ProviderFault::ChangesSubnet))
}

/// The `SplitMix64` generator.
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    pub(crate) fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn true_once_in(&mut self, count: u64) -> bool {
        self.next_u64().is_multiple_of(count)
    }

    pub(crate) fn pick<T: Clone>(&mut self, choices: &[T]) -> Result<T> {
        let index = usize::try_from(self.next_u64() >> 32)?.checked_rem(choices.len());
        index
            .and_then(|it| choices.get(it))
            .cloned()
            .context("nothing to pick from")
    }

    fn pick_fault(&mut self, site: SiteSpec, target: Side) -> Result<Fault> {
        let group = self.pick(&fault_catalogue(site, target))?;
        self.pick(&group)
    }

    /// Picks one fault or two related ones. Independent picks would rarely hit both nodes alike, or a node whose peer
    /// is down.
    fn pick_related_faults(&mut self, site: SiteSpec) -> Result<Vec<Fault>> {
        let target = self.pick(&[ACTIVE_SIDE, ACTIVE_SIDE, STANDBY_SIDE])?;
        let fault = self.pick_fault(site, target)?;
        let mut faults = match self.next_u64() % 8 {
            0 => vec![fault, fault.on_other_node()],
            1 => vec![Fault::Node(target.other(), NodeFault::PowerCut), fault],
            2 => vec![fault, self.pick_fault(site, target)?],
            3 | 4 => vec![fault, self.pick_fault(site, target.other())?],
            5 if self.true_once_in(2) => vec![Fault::Node(target, self.pick(&DATA_LOSS_FAULTS)?)],
            // A hung disk comes alone, because no process can start on it.
            5 => vec![Fault::Node(target, NodeFault::DiskHung)],
            6 if self.true_once_in(2) => vec![uplink_subnet_change_fault(site.layout)?],
            // A new prefix comes alone, for the same reason as a change of subnet.
            7 if site.layout.is_broadband() => {
                let device = self.pick(&site.layout.uplinks())?.device;
                vec![Fault::Provider(device, ProviderFault::NewPrefix)]
            }
            _ => vec![fault],
        };
        faults.dedup();
        Ok(faults)
    }
}
