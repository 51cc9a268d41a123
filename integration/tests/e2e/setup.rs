//! A new cluster starts from the output of `tandem setup` or `tandem import`, and survives a node failure.

use std::process::Command;

use anyhow::{Result, ensure};
use integration::{Pair, STATIC_UPLINK_SETUP};
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::site::Fault;
use types::ClusterVersion;

use crate::support::TrafficLoad;
use crate::{TANDEM_BINARY, router};

pub(crate) const CASES: &[Case] = &[
    case!(config_generated_by_setup_forwards_and_fails_over),
    case!(config_imported_from_keepalived_forwards_and_fails_over),
];

const GUEST_VLAN_CONFIG: &str = "\
config authority router pair node a device-interface lan network-interface guest vlan 30
config authority router pair node a device-interface lan network-interface guest address 198.19.30.1 prefix-length 24
";

const KEEPALIVED_CONFIG: &str = "\
vrrp_instance gateway {
    interface lan0
    virtual_router_id 7
    advert_int 0.1
    nopreempt
    unicast_src_ip 192.0.2.2
    unicast_peer { 192.0.2.3 }
    virtual_ipaddress {
        192.0.2.1/24
        203.0.113.1/24 dev wan0
    }
}
";

fn config_generated_by_setup_forwards_and_fails_over(sandbox: &Sandbox) -> Result<()> {
    let text = router().setup(STATIC_UPLINK_SETUP).config_text()?;
    commit_and_fail_over(sandbox, &text, GUEST_VLAN_CONFIG)
}

fn config_imported_from_keepalived_forwards_and_fails_over(sandbox: &Sandbox) -> Result<()> {
    let file = sandbox.directory().join("keepalived.conf");
    std::fs::write(&file, KEEPALIVED_CONFIG)?;
    let text = stdout_of(
        Command::new(TANDEM_BINARY)
            .args(["import", "keepalived"])
            .arg(&file),
    )?;
    // Fills in the suggested service, as a user would.
    let text = text
        .replace("# config", "config")
        .replace("TENANT", "lan0")
        .replace("DEVICE", "wan0")
        .replace("UPLINK", "wan0")
        .replace("GATEWAY", "203.0.113.10");
    commit_and_fail_over(
        sandbox,
        &text,
        "config authority tenant lan0 description Staff\n",
    )
}

fn stdout_of(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Starts a pair with the configuration `text`, commits it with `addition` prepended under load, and checks that
/// connections survive a failover.
fn commit_and_fail_over(sandbox: &Sandbox, text: &str, addition: &str) -> Result<()> {
    let (mut pair, first) = Pair::launch(sandbox, router().config(text))?;
    pair.wait_for_cluster_version(ClusterVersion::NEWEST_SUPPORTED)?;
    let load = TrafficLoad::start(&pair, 10)?;
    pair.wait_for_replication(load.session_count())?;
    let changed = [addition, text].concat();
    pair.commit(first, &changed)?.expect_success("")?;
    ensure!(
        pair.running_config(first)? == changed,
        "the stored text differs"
    );
    load.wait_until_flowing()?;
    pair.wait_until_ready()?;
    pair.fail_under(&load, first, Fault::PowerCut)?;
    load.stop_and_verify()
}
