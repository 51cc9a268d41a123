//! Checks time synchronization and the kernel's clock source.

use super::host::{command_output, read_or_empty};
use super::report::Check;

pub(super) async fn check_clocks(check: &mut Check<'_>) {
    let source = read_or_empty("/sys/devices/system/clocksource/clocksource0/current_clocksource");
    if matches!(source.as_str(), "hpet" | "acpi_pm" | "jiffies") {
        check.warn(
            format!("the clock source {source} is slow or coarse, and forwarding reads it often"),
            "enable a stable TSC or a paravirtual clock; 'dmesg | grep clocksource' explains the kernel's choice",
        );
    }
    // timedatectl reports the kernel's flag, whichever daemon sets it.
    match command_output("timedatectl", &["show", "--property=NTPSynchronized", "--value"]).await.as_deref() {
        Some("yes") => check.ok_if_no_finding("the system clock is synchronized"),
        Some(_) => check.warn(
            "the system clock is not synchronized; certificates and event times depend on it",
            "run 'timedatectl set-ntp true' or install chrony, and check that a time server is reachable",
        ),
        None => check.skip("cannot query the synchronization with timedatectl"),
    }
}
