//! `tandem doctor`: checks this machine and prints a fix for each problem. It changes nothing.

mod clocks;
mod closed_ports;
mod daemons;
mod devices;
mod drivers;
mod hooks;
mod host;
mod kernel;
mod managers;
mod privileges;
mod report;
mod running;
mod shaping;
mod site;

use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use report::Report;
use site::MachineConfig;

/// The arguments of `tandem doctor`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Run it as root, before the node starts or beside a running node. It changes nothing.

Exit status:
  0 no errors   1 an error, or a warning with --strict   2 invalid arguments

Examples:
  tandem doctor
  tandem doctor --device eth1 --device eth2
  tandem doctor --config /etc/tandem/a.toml --strict --json"
)]
pub struct DoctorArgs {
    /// The member's node.toml. The default is /etc/tandem/node.toml, if it exists.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Also check this network device, which need not be configured yet. May be repeated.
    #[arg(long, value_name = "NAME")]
    device: Vec<String>,
    /// Exit with status 1 on warnings too.
    #[arg(long)]
    strict: bool,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

pub async fn run_doctor(args: DoctorArgs) -> ExitCode {
    let mut report = Report::default();
    let mut check = report.start_check("configuration");
    let site = MachineConfig::load(args.config, args.device, &mut check);
    if !site.is_witness() {
        let node = running::find_running_node(&site, &mut report.start_check("node")).await;
        kernel::check_kernel(&mut report.start_check("kernel"));
        privileges::check_privileges(&site, node, &mut report.start_check("privileges"));
        let devices = devices::check_devices(&site, &mut report.start_check("devices")).await;
        closed_ports::check_kernel_ip_disabled(&site, &mut report.start_check("closed-ports"));
        drivers::check_drivers(&devices, &mut report).await;
        managers::check_network_managers(&devices, &mut report.start_check("network-managers"))
            .await;
        daemons::check_frr(&site, &mut report.start_check("frr"));
        daemons::check_dnsmasq(&mut report.start_check("dnsmasq")).await;
        daemons::check_vpn_programs(&site, &mut report.start_check("tunnels"));
        daemons::check_snmpd(&site, &mut report.start_check("snmpd"));
        daemons::check_tcpdump(&mut report.start_check("tcpdump")).await;
        shaping::check_shaping(&site, &mut report.start_check("shaping")).await;
        hooks::check_hooks(&site, &mut report.start_check("hooks"));
        running::check_running_node(&site, node, &mut report).await;
    }
    clocks::check_clocks(&mut report.start_check("clocks")).await;

    let output = if args.json {
        report.to_json(args.strict).to_string()
    } else {
        report.to_string()
    };
    // The exit status remains valid if the reader has closed the pipe.
    let _written = writeln!(std::io::stdout(), "{output}");
    if report.passes(args.strict) {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
