//! Checks the kernel's version and its BPF support.

use super::host::{find_field_value, read_or_empty};
use super::report::Check;

const MIN_KERNEL_VERSION: (u32, u32) = (6, 1);
const FAST_PATH_KERNEL_OPTIONS: [&str; 4] = [
    "CONFIG_BPF_SYSCALL",
    "CONFIG_NET_CLS_BPF",
    "CONFIG_NET_SCH_INGRESS",
    "CONFIG_XDP_SOCKETS",
];

pub(super) fn check_kernel(check: &mut Check<'_>) {
    let release = read_or_empty("/proc/sys/kernel/osrelease");
    let mut numbers = release
        .split(|c: char| !c.is_ascii_digit())
        .map_while(|it| it.parse().ok());
    let (major, minor) = MIN_KERNEL_VERSION;
    match numbers.next().zip(numbers.next()) {
        Some(version) if version < MIN_KERNEL_VERSION => check.error(
            format!("Linux {release} is not supported"),
            format!("install Linux {major}.{minor} or later"),
        ),
        Some(_) => {}
        None => check.skip("cannot read the kernel version from /proc"),
    }
    let options = read_or_empty(format!("/boot/config-{release}"));
    for option in FAST_PATH_KERNEL_OPTIONS {
        if !options.is_empty() && find_field_value(&options, option).is_none() {
            check.warn(
                format!("the kernel lacks {option}, which the fast path uses"),
                "install a kernel with this option",
            );
        }
    }
    if read_or_empty("/proc/sys/net/core/bpf_jit_enable") == "0" {
        check.warn(
            "the BPF JIT compiler is off, which slows the fast path",
            "sysctl net.core.bpf_jit_enable=1",
        );
    }
    check.ok_if_no_finding(format!("Linux {release} on {}", std::env::consts::ARCH));
}
