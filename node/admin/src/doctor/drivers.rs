//! Checks drivers and offloads with ethtool.

use super::devices::Devices;
use super::host::{command_output, find_field_value};
use super::report::{Check, Report};

pub(super) async fn check_drivers(devices: &Devices, report: &mut Report) {
    if devices.data_plane_links.is_empty() {
        report.start_check("drivers").skip("no device to check");
        return report.start_check("offloads").skip("no device to check");
    }
    if command_output("ethtool", &["--version"]).await.is_none() {
        let mut check = report.start_check("drivers");
        check.warn("cannot run ethtool", "install the package ethtool");
        return report.start_check("offloads").skip("cannot run ethtool");
    }
    let mut drivers = Vec::new();
    for (links, is_lower) in [
        (&devices.data_plane_links, false),
        (&devices.lower_links, true),
    ] {
        for name in links.iter().map(|it| &it.ifname) {
            let information = ethtool_output("--driver", name).await;
            let driver = find_field_value(&information, "driver").unwrap_or("unknown");
            check_driver(name, driver, is_lower, &mut report.start_check("drivers")).await;
            check_offloads(name, is_lower, &mut report.start_check("offloads")).await;
            drivers.push(format!("{name}: {driver}"));
        }
    }
    let mut check = report.start_check("drivers");
    check.ok_if_no_finding(drivers.join(", "));
    let mut check = report.start_check("offloads");
    check.ok_if_no_finding("no setting needs a change");
}

async fn ethtool_output(query: &str, device: &str) -> String {
    let output = command_output("ethtool", &[query, device]).await;
    output.unwrap_or_default()
}

async fn check_driver(name: &str, driver: &str, is_lower: bool, check: &mut Check<'_>) {
    if driver == "bonding" {
        let details = command_output("ip", &["-details", "link", "show", "dev", name]).await;
        let details = details.unwrap_or_default();
        let mut modes = ["balance-tlb", "balance-alb"].into_iter();
        if let Some(mode) = modes.find(|it| details.contains(it)) {
            check.warn(
                format!("{name} is a bond in mode {mode}, which replaces the virtual MAC address in frames"),
                "use the mode active-backup or 802.3ad",
            );
        }
    }
    if !is_lower && matches!(driver, "i40e" | "mlx5_core") {
        let channels = ethtool_output("--show-channels", name).await;
        let queues =
            find_field_value(&channels, "Combined").and_then(|it| it.parse::<usize>().ok());
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        if let Some(queues) = queues.filter(|it| *it < cpus) {
            check.warn(
                format!("{name} ({driver}) has {queues} queues for {cpus} CPUs; native XDP needs one per CPU"),
                format!("ethtool -L {name} combined {cpus}"),
            );
        }
    }
}

async fn check_offloads(name: &str, is_lower: bool, check: &mut Check<'_>) {
    let Some(features) = command_output("ethtool", &["--show-features", name]).await else {
        return check.skip(format!("cannot read the offloads of {name}"));
    };
    // ethtool appends "[fixed]" to a state that cannot be changed.
    match find_field_value(&features, "large-receive-offload") {
        Some("on [fixed]") => check.warn(
            format!("{name} always uses LRO, whose merged packets cannot be forwarded"),
            "disable LRO in the driver's options or in the hypervisor",
        ),
        Some("on") if is_lower => check.warn(
            format!("{name} uses LRO, whose merged packets cannot be forwarded"),
            format!("ethtool -K {name} lro off"),
        ),
        _ => {}
    }
    let is_off = |feature: &&str| find_field_value(&features, feature) == Some("off");
    let variants = ["tx-checksum-ipv4", "tx-checksum-ip-generic"];
    if is_off(&"tx-checksumming") && variants.iter().any(is_off) {
        check.warn(
            format!("{name} has checksum offload off, so the CPU segments and checksums bulk TCP"),
            format!("ethtool -K {name} tx on tso on"),
        );
    }
}

/// Advice on the hypervisor setting that `device` needs to use a virtual MAC address, based on its driver.
pub(super) async fn hypervisor_advice(device: &str) -> Option<&'static str> {
    match find_field_value(&ethtool_output("--driver", device).await, "driver")? {
        "vmxnet3" => Some(
            "allow forged transmits, and MAC learning or promiscuous mode with Net.ReversePathFwdCheckPromisc, in VMware",
        ),
        "hv_netvsc" => Some("enable MAC address spoofing on the Hyper-V adapter"),
        "iavf" | "ixgbevf" | "igbvf" => {
            Some("run 'ip link set PF vf N trust on spoofchk off' on the host")
        }
        _ => None,
    }
}
