//! Router advertisements, host services, host interfaces and hooks, with Linux and its usual programs as clients.

mod hooks;
mod host_interface;
pub(super) mod host_service;
mod slaac;

use anyhow::{Result, ensure};
use integration::{Pair, wait};
use lab::harness::{Case, case};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::topology::Side;

use super::run_on_host;
use crate::router;
use hooks::{
    a_hook_with_a_user_inherits_no_privileges,
    role_change_hooks_run_in_order_and_never_delay_a_takeover,
};
use host_interface::host_interface_connects_linux_to_the_router_while_the_node_runs;
use host_service::{
    host_service_port_is_reachable_only_if_its_access_policy_allows,
    ssh_and_https_on_the_virtual_address_follow_the_active_node,
};
use slaac::slaac_hosts_on_a_trunk_keep_their_default_router_across_failovers;

pub(crate) const CASES: &[Case] = &[
    case!(host_interface_connects_linux_to_the_router_while_the_node_runs),
    case!(slaac_hosts_on_a_trunk_keep_their_default_router_across_failovers),
    case!(ssh_and_https_on_the_virtual_address_follow_the_active_node),
    case!(host_service_port_is_reachable_only_if_its_access_policy_allows),
    case!(a_hook_with_a_user_inherits_no_privileges),
    case!(role_change_hooks_run_in_order_and_never_delay_a_takeover),
];

/// Starts a pair whose nodes have `hooks` in `node.toml`, with `{node}` replaced by the node's name.
fn start_pair_with_hooks(sandbox: &Sandbox, hooks: &str, config: &str) -> Result<(Pair, Side)> {
    let spec = router().node_sections(hooks).more_config(config);
    let (pair, active) = Pair::launch(sandbox, spec)?;
    pair.wait_for_cluster_version(types::ClusterVersion::NEWEST_SUPPORTED)?;
    Ok((pair, active))
}

/// Commits `settings` of a network-interface on the LAN device of both nodes. A setting may start with `delete`.
fn configure_lan_interface(
    pair: &Pair,
    side: Side,
    interface: &str,
    settings: &[&str],
) -> Result<()> {
    let mut words = vec!["shell".to_owned()];
    for node in ["a", "b"] {
        let path = format!(
            "config authority router pair node {node} device-interface lan network-interface {interface}"
        );
        words.extend(settings.iter().map(|it| match it.strip_prefix("delete ") {
            Some(rest) => format!("delete {path} {rest}"),
            None => format!("{path} {it}"),
        }));
    }
    words.push("commit".to_owned());
    pair.run_cli(side, &words.iter().map(String::as_str).collect::<Vec<_>>())?
        .expect_success("is committed")
}

/// Waits until a command prints `expected`, and returns its output.
pub(crate) fn wait_for_output(host: &Host, command: &str, expected: &str) -> Result<String> {
    wait::until(&format!("'{expected}' from '{command}'"), || {
        let output = run_on_host(host, command)?;
        ensure!(output.contains(expected), "{output}");
        Ok(Some(output))
    })
}

/// Mounts an empty tmpfs on `/run` for the test case. The sandbox has its own mount namespace.
pub(crate) fn mount_private_run_dir() -> Result<()> {
    nix::mount::mount(
        Some("tmpfs"),
        "/run",
        Some("tmpfs"),
        nix::mount::MsFlags::empty(),
        Some("mode=755"),
    )?;
    Ok(())
}
