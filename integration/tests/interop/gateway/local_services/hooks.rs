//! Role-change hooks.

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{tcp_pair, transfer_bulk};
use integration::wait;
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;

use super::{private_run_directory, start};

/// The first hook blocks while `/run/hold` exists. The child of the third would write a line if it outlived the timeout.
const HOOKS: &str = r#"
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
const ACTIVE: &str = "active pair $HOME; *\nlast\n";
const STANDBY: &str = "standby pair $HOME; *\n";

fn has_run(side: Side, expected: &str) -> Result<()> {
    wait::until_true(expected, || {
        let log = std::fs::read_to_string(format!("/run/{}", side.name()))?;
        ensure!(log.ends_with(expected), "{log}");
        Ok(true)
    })
}

pub(super) fn hooks_run_in_order_and_never_delay_a_takeover(sandbox: &Sandbox) -> Result<()> {
    private_run_directory()?;
    let (mut pair, active) = start(sandbox, HOOKS, "")?;
    let standby = active.other();
    has_run(active, ACTIVE)?;
    has_run(standby, STANDBY)?;
    let alarms = pair.wait_for_alarm(active, "hook-failed")?.concat();
    ensure!(
        ["cannot start", "killed after 200 ms", "exit status: 3"]
            .iter()
            .all(|it| alarms.contains(it)),
        "{alarms}"
    );

    std::fs::write("/run/hold", "")?;
    pair.fail(active)?;
    let (mut client, mut server, _) = tcp_pair(&pair.network, SERVER.into())?;
    transfer_bulk(&mut client, &mut server)?;
    has_run(standby, STANDBY)?;
    std::fs::remove_file("/run/hold")?;
    has_run(standby, ACTIVE)?;
    has_run(active, ACTIVE)?;
    pair.terminate(Member::Node(standby))?;
    has_run(standby, &[ACTIVE, STANDBY].concat())
}

/// Each hook appends its user, groups, capability sets and variable names to a file.
const HOOKS_WITH_USERS: &str = r#"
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
    private_run_directory()?;
    let nobody = nix::unistd::User::from_name("nobody")?.context("no user nobody")?;
    let mut can_change_user = true;
    for side in Side::BOTH {
        let log = format!("/run/{}", side.name());
        std::fs::write(&log, "")?;
        // A sandbox that was started without root has only one user.
        can_change_user &= nix::unistd::chown(log.as_str(), Some(nobody.uid), None).is_ok();
    }
    let (pair, active) = start(sandbox, HOOKS_WITH_USERS, "")?;
    let alarms = pair.wait_for_alarm(active, "hook-failed")?.concat();
    ensure!(alarms.contains("no user no-such-account"), "{alarms}");
    let log = std::fs::read_to_string(format!("/run/{}", active.name()))?;
    let expected =
        "nobody nogroup 1 1 1 1 HOME LOGNAME PATH TANDEM_GROUP TANDEM_NODE TANDEM_ROLE USER\n";
    ensure!(log.replace(expected, "").is_empty(), "{log}");
    ensure!(log.is_empty() != can_change_user, "{alarms}");
    Ok(())
}
