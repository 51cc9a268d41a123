//! The nodes' own connections: their Linux, time, notifications, dynamic DNS, certificates and backups.

pub(crate) mod backups;
pub(crate) mod certificates;
mod linux;
pub(crate) mod names;
pub(crate) mod notifications;
mod rollout;
pub(crate) mod servers;
pub(crate) mod time;

use anyhow::Result;
use integration::{Pair, STATIC_UPLINK_SETUP};
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::site::RouterSpec;
use lab::topology::Side;

use self::servers::Servers;

pub(crate) const CASES: &[Case] = &[
    case!(notifications::a_killed_active_node_gives_one_message_and_its_return_one_more),
    case!(notifications::messages_outlast_a_dead_uplink_a_hung_receiver_and_their_sender)
        .mark_as_slow(),
    case!(notifications::a_failing_receiver_is_reported_to_the_others_and_signs_of_life_arrive)
        .mark_as_slow(),
    case!(rollout::an_upgrade_and_its_rollback_take_the_members_in_turn_under_traffic)
        .mark_as_slow(),
    case!(rollout::a_failed_step_stops_the_upgrade_before_the_active_node),
    case!(linux::both_nodes_reach_the_lan_and_the_internet_and_obey_the_firewall),
    case!(linux::both_nodes_reach_the_internet_by_dhcp_and_by_pppoe).mark_as_slow(),
    case!(linux::both_nodes_of_an_imported_site_reach_the_internet).mark_as_slow(),
    case!(time::the_nodes_take_and_serve_the_time),
    case!(time::the_time_is_served_after_a_hung_chrony_and_a_node_failure).mark_as_slow(),
    case!(names::names_follow_the_address_by_both_protocols),
    case!(names::an_update_outlasts_a_hung_provider_and_its_node).mark_as_slow(),
    case!(certificates::both_nodes_serve_an_ordered_and_an_uploaded_certificate),
    case!(certificates::an_order_by_dns_outlasts_a_hung_authority_and_its_node).mark_as_slow(),
    case!(backups::backups_follow_commits_and_a_download_restores_a_new_pair),
    case!(backups::an_upload_outlasts_hung_servers_and_its_node).mark_as_slow(),
];

/// The router of `tandem setup`, with the lab's resolver.
fn site() -> RouterSpec {
    let resolver = crate::dynamic_dns::recipe::NAME_SERVER;
    crate::router()
        .setup(&format!(
            "{STATIC_UPLINK_SETUP} --dns {resolver} --dhcp-range 192.0.2.150-192.0.2.199"
        ))
        .edit_config(|text| text.replace("interval 100", "interval 500"))
}

/// Starts the pair of the manual, which has certificates and no witness, and the provider's servers. Node a is active.
fn start(sandbox: &Sandbox, router: RouterSpec) -> Result<(Pair, Servers)> {
    let mut pair = Pair::bootstrap(sandbox, router)?;
    let servers = Servers::start(&pair.network.server, sandbox.directory())?;
    pair.join_second_node()?;
    pair.wait_until_active(Side::A)?;
    Ok((pair, servers))
}

/// Commits `lines`, which are below the router's `system`.
fn commit_system(pair: &Pair, side: Side, lines: &str) -> Result<()> {
    let lines: Vec<_> = lines
        .lines()
        .map(|it| format!("config authority router pair system {}", it.trim()))
        .collect();
    pair.commit_lines(side, &lines.join("\n"))
}

/// Waits until `count` rows of `show VIEW` have `state`.
fn wait_for_state(
    pair: &Pair,
    side: Side,
    view: &str,
    (count, state): (usize, &str),
) -> Result<()> {
    integration::wait::until_true(&format!("{count} rows of {view} to be {state}"), || {
        let rows = pair.show_nonempty_array(side, view, "servers")?;
        anyhow::ensure!(
            rows.iter().filter(|it| it["state"] == state).count() == count,
            "{rows:?}"
        );
        Ok(true)
    })
}
