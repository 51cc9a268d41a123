//! Role-change hooks.

use anyhow::{Result, ensure};
use integration::sockets::{bulk, tcp_pair};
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
    let alarms = pair.alarmed(active, "hook-failed")?.concat();
    ensure!(
        ["cannot start", "killed after 200 ms", "exit status: 3"]
            .iter()
            .all(|it| alarms.contains(it)),
        "{alarms}"
    );

    std::fs::write("/run/hold", "")?;
    pair.fail(active)?;
    let (mut client, mut server, _) = tcp_pair(&pair.network, SERVER.into())?;
    bulk(&mut client, &mut server)?;
    has_run(standby, STANDBY)?;
    std::fs::remove_file("/run/hold")?;
    has_run(standby, ACTIVE)?;
    has_run(active, ACTIVE)?;
    pair.terminate(Member::Node(standby))?;
    has_run(standby, &[ACTIVE, STANDBY].concat())
}
