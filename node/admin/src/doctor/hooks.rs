//! Checks that the hooks of `node.toml` can start.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use config::bootstrap::{HookEvent, HookNetwork};
use plan::network_interfaces;

use super::report::Check;
use super::site::MachineConfig;

pub(super) fn check_hooks(site: &MachineConfig, check: &mut Check<'_>) {
    let hooks = site.bootstrap.as_ref().map(|it| &it.hooks);
    let Some(hooks) = hooks.filter(|it| !it.is_empty()) else {
        return check.skip("node.toml has no hook");
    };
    for hook in hooks {
        let (program, file) = (hook.program.display(), hook.program.metadata());
        if !file.is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0) {
            let finding = format!("{program} is not an executable file");
            let fix = "install it on this node, with mode 755";
            // Role hooks do not affect the exit status, on which scripts rely.
            if hook.event == HookEvent::Address {
                check.error(finding, fix);
            } else {
                check.warn(finding, fix);
            }
        }
        if let Some((name, node)) = hook.uplink.as_ref().zip(site.node.as_ref())
            && network_interfaces(node).all(|it| it.name != *name)
        {
            check.error(
                format!("the hook {program} names the unknown uplink {name}"),
                "use a name from 'tandem show uplinks'",
            );
        }
    }
    if hooks.iter().any(|it| it.network == HookNetwork::Router)
        && !Path::new("/etc/resolv.conf").exists()
    {
        check.error(
            "an address hook needs /etc/resolv.conf, which is missing",
            "create the file; it may be empty",
        );
    }
    check.ok_if_no_finding("the program of each hook is installed");
}
