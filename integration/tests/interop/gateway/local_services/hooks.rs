//! Role-change hooks.

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{check_two_way_bulk_transfer, connect_client_to_server};
use integration::wait;
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;

use super::{mount_private_run_dir, start_pair_with_hooks};

/// Four role-change hooks for `node.toml`. The first blocks while `/run/hold` exists. A child of the third would write
/// a line if it outlived the timeout.
const HOOKS_CONFIG: &str = r#"
[[hook]]
command = ["/bin/sh", "-c", 'while [ -e /run/hold ]; do sleep 0.1; done; echo "$TANDEM_ROLE $TANDEM_GROUP $0" >>/run/$TANDEM_NODE', "$HOME; *"]
timeout-ms = 120000
[[hook]]
role = "active"
command = ["/nonexistent"]
[[hook]]
role = "active"
command = ["/bin/sh", "-c", "(until [ -e /run/hold ]; do sleep 0.1; done; echo survived >>/run/{node}) & wait"]
timeout-ms = 200
[[hook]]
role = "active"
group = "pair"
command = ["/bin/sh", "-c", "echo last >>/run/{node}; exit 3"]
"#;
const ACTIVE_HOOK_OUTPUT: &str = "active pair $HOME; *\nlast\n";
const STANDBY_HOOK_OUTPUT: &str = "standby pair $HOME; *\n";

fn wait_for_hook_output(side: Side, expected: &str) -> Result<()> {
    wait::until_true(expected, || {
        let log = std::fs::read_to_string(format!("/run/{}", side.name()))?;
        ensure!(log.ends_with(expected), "{log}");
        Ok(true)
    })
}

pub(super) fn role_change_hooks_run_in_order_and_never_delay_a_takeover(
    sandbox: &Sandbox,
) -> Result<()> {
    mount_private_run_dir()?;
    let (mut pair, active) = start_pair_with_hooks(sandbox, HOOKS_CONFIG, "")?;
    let standby = active.other();
    wait_for_hook_output(active, ACTIVE_HOOK_OUTPUT)?;
    wait_for_hook_output(standby, STANDBY_HOOK_OUTPUT)?;
    let alarms = pair.wait_for_alarm(active, "hook-failed")?.concat();
    ensure!(
        ["cannot start", "killed after 200 ms", "exit status: 3"]
            .iter()
            .all(|it| alarms.contains(it)),
        "{alarms}"
    );

    std::fs::write("/run/hold", "")?;
    pair.power_off(active)?;
    let (mut client, mut server, _) = connect_client_to_server(&pair.network, SERVER.into())?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    wait_for_hook_output(standby, STANDBY_HOOK_OUTPUT)?;
    std::fs::remove_file("/run/hold")?;
    wait_for_hook_output(standby, ACTIVE_HOOK_OUTPUT)?;
    wait_for_hook_output(active, ACTIVE_HOOK_OUTPUT)?;
    pair.terminate(Member::Node(standby))?;
    wait_for_hook_output(standby, &[ACTIVE_HOOK_OUTPUT, STANDBY_HOOK_OUTPUT].concat())
}

/// Hooks for `node.toml` that run as other users. The first appends its user, groups, capability sets and variable
/// names to a file; the second's user does not exist.
const RUN_AS_USER_HOOKS_CONFIG: &str = r#"
[[hook]]
user = "nobody"
role = "active"
command = ["/bin/sh", "-c", '''echo $(id -un) $(id -Gn) $(awk '/^Cap(Inh|Prm|Eff|Amb)/ { print $2 ~ /^0+$/ }' /proc/$$/status) $(tr '\0' '\n' </proc/$$/environ | cut -d= -f1 | sort) >>/run/{node}''']
[[hook]]
user = "no-such-account"
role = "active"
command = ["/bin/sh", "-c", "echo ran >>/run/{node}"]
"#;

pub(super) fn a_hook_with_a_user_inherits_no_privileges(sandbox: &Sandbox) -> Result<()> {
    mount_private_run_dir()?;
    let nobody = nix::unistd::User::from_name("nobody")?.context("no user nobody")?;
    let mut can_change_user = true;
    for side in Side::BOTH {
        let log = format!("/run/{}", side.name());
        std::fs::write(&log, "")?;
        // A sandbox that was started without root has only one user.
        can_change_user &= nix::unistd::chown(log.as_str(), Some(nobody.uid), None).is_ok();
    }
    let (pair, active) = start_pair_with_hooks(sandbox, RUN_AS_USER_HOOKS_CONFIG, "")?;
    let alarms = pair.wait_for_alarm(active, "hook-failed")?.concat();
    ensure!(alarms.contains("no user no-such-account"), "{alarms}");
    let log = std::fs::read_to_string(format!("/run/{}", active.name()))?;
    let expected =
        "nobody nogroup 1 1 1 1 HOME LOGNAME PATH TANDEM_GROUP TANDEM_NODE TANDEM_ROLE USER\n";
    ensure!(log.replace(expected, "").is_empty(), "{log}");
    ensure!(log.is_empty() != can_change_user, "{alarms}");
    Ok(())
}
