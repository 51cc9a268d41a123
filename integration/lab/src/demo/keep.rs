//! `--keep`: leaves the lab running and prints how to access it.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::Context as _;
use nix::mount::{MsFlags, mount};

use crate::host::Host;
use crate::sandbox::{NETNS_DIRECTORY, Sandbox};
use crate::site::Site;
use crate::topology::Side;

/// Prints how to access the lab, then waits for Ctrl-C. `page` holds the API key and extra text to print if the web
/// page is enabled.
pub(super) fn wait_for_ctrl_c(
    site: &Site,
    sandbox: &Sandbox,
    page: Option<(&str, &str)>,
) -> anyhow::Result<()> {
    let directory = sandbox.directory().join(NETNS_DIRECTORY);
    fs::create_dir_all(&directory)?;
    let hosts = site.network.hosts();
    for host in hosts {
        bind_namespace_to_file(host, &directory.join(host.name()))?;
    }
    let names: Vec<_> = hosts.iter().map(|host| host.name()).collect();
    println!(
        "\nThe lab stays up until Ctrl-C. Hosts: {}.",
        names.join(", ")
    );
    println!("To open a shell on a host, run in another terminal:");
    println!("  {}", sandbox.nsenter_command(&directory.join("client")));
    println!("To query the nodes:");
    for side in Side::BOTH {
        let socket = site.api_socket(side);
        println!(
            "  {} show ha --socket {}",
            sandbox.program().display(),
            socket.display()
        );
    }
    if let Some((key, more)) = page {
        let [a, b] = Side::BOTH.map(|side| format!("https://{}", side.switched_ha_address()));
        println!(
            "The web page and the API are at {a} and {b}, for a browser or curl in this shell:"
        );
        println!("  {}", sandbox.nsenter_command(&directory.join("witness")));
        println!("  with the API key {key}");
        more.lines().for_each(|line| println!("{line}"));
    }
    println!("Logs and files: {}", sandbox.directory().display());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime
        .block_on(tokio::signal::ctrl_c())
        .context("cannot wait for Ctrl-C")
}

/// Enables the API as docs/operate/api.md describes, applies the router `settings` and returns the API key.
pub(super) fn enable_api(
    site: &Site,
    sandbox: &Sandbox,
    settings: &[String],
) -> anyhow::Result<String> {
    let access = [
        "role demo capability config-write",
        "role demo capability provisioning",
        "user demo role demo",
        "api-key demo user demo",
        "api-key demo scope config-write",
        "api-key demo scope provisioning",
    ];
    let address = |side: Side| {
        format!(
            "config authority router pair node {} api-address {}",
            side.name(),
            side.switched_ha_address()
        )
    };
    let mut shell = Command::new(sandbox.program());
    shell
        .arg("shell")
        .arg("--socket")
        .arg(site.api_socket(Side::A))
        .stdin(Stdio::null());
    shell
        .args(access.map(|line| format!("config authority access-management {line}")))
        .args(Side::BOTH.map(address))
        .args(
            settings
                .iter()
                .map(|line| format!("config authority router pair {line}")),
        );
    let output = shell.args(["create api-key demo", "commit"]).output()?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    let key = stdout
        .lines()
        .find(|line| line.starts_with("tandem_"))
        .filter(|_| output.status.success());
    key.map(str::to_owned).with_context(|| {
        format!(
            "cannot enable the API: {}",
            String::from_utf8_lossy(&output.stderr)
        )
    })
}

/// Gives a namespace a name in the file system, as `ip netns` would.
fn bind_namespace_to_file(host: &Host, file: &Path) -> anyhow::Result<()> {
    File::create(file)?;
    let namespace = host.netns().path();
    mount(
        Some(&namespace),
        file,
        None::<&str>,
        MsFlags::MS_BIND,
        None::<&str>,
    )
    .with_context(|| format!("cannot name the namespace of {}", host.name()))
}
