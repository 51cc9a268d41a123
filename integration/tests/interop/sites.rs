//! The multi-site test: connections between a hub and its branches must survive restarts, takeovers, NAT flushes and
//! address changes, and the WAN must carry no plaintext.
//!
//! CONTRIBUTING.md explains how to run further seeds.

mod config;
mod faults;
mod flow;
mod join;
mod layout;
mod network;
mod plaintext;
mod router;
mod run;
mod scripted;
mod traffic;

use anyhow::{Context as _, Result};
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;

use crate::site::env_u64_or;
use join::{
    invitation_shares_no_later_network_and_its_use_is_recorded,
    set_up_routers_join_a_hub_and_one_leaves_under_traffic,
};
use layout::{HubForm, RecoveryMode, SitesSpec};
pub(crate) use router::{Router, router_host, single_node_router};
use run::SitesRun;
use scripted::{
    a_second_uplink_follows_its_carrier_nat_to_a_new_address,
    encrypted_transfers_cross_a_small_mtu_without_icmp,
    hub_pair_and_branches_survive_a_short_fixed_fault_schedule,
    hub_reaches_a_branch_on_a_dhcp_uplink_behind_a_nat,
    restarting_hub_resets_no_unencrypted_connection,
    two_hub_routers_and_branches_survive_a_short_fixed_fault_schedule,
};

pub(crate) const CASES: &[Case] = &[
    seeded_case::<0>("seeded_0"),
    seeded_case::<1>("seeded_1"),
    seeded_case::<2>("seeded_2"),
    seeded_case::<3>("seeded_3"),
    seeded_case::<4>("seeded_4"),
    seeded_case::<5>("seeded_5"),
    seeded_case::<6>("seeded_6"),
    seeded_case::<7>("seeded_7"),
    seeded_case::<8>("seeded_8"),
    seeded_case::<9>("seeded_9"),
    case!(hub_pair_and_branches_survive_a_short_fixed_fault_schedule),
    case!(two_hub_routers_and_branches_survive_a_short_fixed_fault_schedule),
    case!(set_up_routers_join_a_hub_and_one_leaves_under_traffic),
    case!(invitation_shares_no_later_network_and_its_use_is_recorded),
    case!(restarting_hub_resets_no_unencrypted_connection),
    case!(hub_reaches_a_branch_on_a_dhcp_uplink_behind_a_nat),
    case!(a_second_uplink_follows_its_carrier_nat_to_a_new_address),
    case!(encrypted_transfers_cross_a_small_mtu_without_icmp),
];

const fn seeded_case<const OFFSET: u64>(name: &'static str) -> Case {
    Case::new(name, run_random_fault_schedule::<OFFSET>).mark_as_slow()
}

/// Runs the faults of seed `TANDEM_SEED + OFFSET`. Four consecutive seeds cover both forms of the hub in both recovery
/// modes.
fn run_random_fault_schedule<const OFFSET: u64>(sandbox: &Sandbox) -> Result<()> {
    let seed = env_u64_or("TANDEM_SEED", 0)?.wrapping_add(OFFSET);
    let (hub, recovery_mode) = match seed % 4 {
        0 => (HubForm::Pair, RecoveryMode::PacketBased),
        1 => (HubForm::TwoRouters, RecoveryMode::PacketBased),
        2 => (HubForm::Pair, RecoveryMode::InactivityBased),
        _ => (HubForm::TwoRouters, RecoveryMode::InactivityBased),
    };
    let spec = SitesSpec::hub_with_two_branches(hub, recovery_mode, seed);
    let faults = faults::every_kind_in_random_order(seed)?;
    println!("seed {seed}");
    SitesRun::build_and_run(sandbox, &spec, |run| run.survive_each(&faults)).with_context(|| {
        format!("seed {seed} failed (repeat it with TANDEM_SEED={seed} and sites::seeded_0)")
    })
}
