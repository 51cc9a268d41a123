//! Closes the ports of a new member, and implements `tandem release-port`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use clap::Args;
use config::{Bootstrap, Valid};
use serde_json::json;

use super::node_toml::read_bootstrap;
use super::{CommandOutput, print_command_result};
use crate::boot_sysctls;
use crate::running_copy::RUNNING_CONFIG_FILE;

/// A node writes its copy of the configuration just after a commit returns, so a refusal is checked again.
const CONFIG_REREADS: usize = 10;
const CONFIG_REREAD_INTERVAL: Duration = Duration::from_millis(100);

/// The arguments of `tandem release-port`.
#[derive(Debug, Args)]
pub struct ReleasePortArgs {
    /// The Linux device, which the configuration must no longer name.
    device: String,
    /// The bootstrap file of this machine's node.
    #[arg(long, value_name = "FILE", default_value = "/etc/tandem/node.toml")]
    config: PathBuf,
    /// Print one JSON object instead of sentences.
    #[arg(long)]
    json: bool,
}

/// Closes the ports that `valid` gives to a new node, and returns the lines that report it.
pub(super) fn close(node_toml: &Path, valid: &Valid, router: &str, node: &str) -> String {
    let located = plan::find_router_and_node(valid, router, node).into_iter();
    let devices = located.flat_map(|(_, node)| boot_sysctls::data_plane_devices(node));
    let closed = boot_sysctls::close(&boot_sysctls::sysctl_file_path(node_toml), devices);
    let mut lines = Vec::new();
    if let Some(error) = closed.error {
        lines.push(format!(
            "Warning: the ports stay open until the node runs: {error:#}\n"
        ));
    } else if !closed.listed.is_empty() {
        let list = Vec::from_iter(closed.listed).join(", ");
        lines.push(format!(
            "Closed to this machine's Linux until 'tandem release-port': {list}\n"
        ));
    }
    lines.extend(closed.in_use.iter().map(|device| {
        format!("Note: {device} carries a TCP connection, and stays open until the node runs or the machine boots\n")
    }));
    lines.concat()
}

pub fn run_release(args: &ReleasePortArgs) -> ExitCode {
    print_command_result(release(args), args.json)
}

fn release(args: &ReleasePortArgs) -> Result<CommandOutput> {
    let device = &args.device;
    // The list outlives a member that was moved away.
    if args.config.try_exists().unwrap_or(true) {
        let bootstrap = read_bootstrap(&args.config)?;
        let mut rereads = 0..CONFIG_REREADS;
        while is_configured(&bootstrap, device)? {
            ensure!(
                rereads.next().is_some(),
                "{device} is a port in this node's configuration: delete its device-interface first"
            );
            std::thread::sleep(CONFIG_REREAD_INTERVAL);
        }
    }
    boot_sysctls::release(&boot_sysctls::sysctl_file_path(&args.config), device)?;
    Ok(CommandOutput {
        text: format!(
            "{device} is released. Hosts on its link can reach this machine's own services.\n"
        ),
        json: json!({ "released": device }),
    })
}

/// Whether `device` is a port in the configuration that the node ran last, or else in the initial one.
fn is_configured(bootstrap: &Bootstrap, device: &str) -> Result<bool> {
    let running = Some(bootstrap.data_directory.join(RUNNING_CONFIG_FILE));
    let running = running.filter(|it| it.try_exists().unwrap_or(true));
    let Some(file) = running.or_else(|| bootstrap.initial_config_file.clone()) else {
        return Ok(false);
    };
    let path = file.display();
    let text = cli::configuration_text(&file).with_context(|| format!("cannot read {path}"))?;
    let valid = config::load_committed(&text)
        .map_err(|_| anyhow!("{path} is not valid: correct what 'tandem validate {path}' lists"))?;
    let name = bootstrap.local_member().map_or("", |it| it.name.as_str());
    let located = plan::find_router_and_node(&valid, bootstrap.router.as_str(), name);
    Ok(
        located
            .is_ok_and(|(_, node)| boot_sysctls::data_plane_devices(node).any(|it| it == device)),
    )
}
