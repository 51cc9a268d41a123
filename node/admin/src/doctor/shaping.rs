//! Checks the program and the kernel options that shaping needs.

use plan::network_interfaces;

use super::host::{command_output, find_field_value, read_or_empty};
use super::report::Check;
use super::site::MachineConfig;

pub(super) async fn check_shaping(site: &MachineConfig, check: &mut Check<'_>) {
    if site
        .node
        .iter()
        .flat_map(network_interfaces)
        .all(|it| it.shaping.is_none())
    {
        return check.skip("no interface is shaped");
    }
    if command_output("tc", &["-V"]).await.is_none() {
        check.error(
            "shaping is configured, but tc is missing",
            "install the package iproute2",
        );
    }
    let release = read_or_empty("/proc/sys/kernel/osrelease");
    let options = read_or_empty(format!("/boot/config-{release}"));
    let lacks = |option| !options.is_empty() && find_field_value(&options, option).is_none();
    let fix = "install a kernel with this option";
    if lacks("CONFIG_IFB") {
        check.error("the kernel lacks CONFIG_IFB, which shaping needs", fix);
    }
    if lacks("CONFIG_NET_SCH_CAKE") {
        check.warn(
            "the kernel lacks CONFIG_NET_SCH_CAKE, so shaping falls back to HTB",
            fix,
        );
    }
    check.ok_if_no_finding("tc is installed");
}
