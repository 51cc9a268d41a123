//! `tandem setup`: writes the configuration of a NAT pair, and prints the commands that start it.

mod prompter;
mod questions;
mod site;
mod uplink;

use std::fs::File;
use std::io::{self, IsTerminal as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use config::secrets::{SECRET_MASK, mask_secrets};
use serde_json::json;

use self::questions::SiteOptions;
use self::site::{IpPair, SiteSettings, WanAddress};
use crate::failure::Failure;
use crate::show::exit_status;

/// The arguments of `tandem setup`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Asks for what the options leave out. It changes nothing but the output file, which must not exist.

Examples:
  tandem setup
  tandem setup --lan eth1 --lan-address 192.0.2.1/24 --wan eth0 --wan-address 203.0.113.2/30 --gateway 203.0.113.1
  tandem setup --lan eth1 --lan-address 192.0.2.1/24 --wan eth0 --wan-address dhcp --dhcp-range 192.0.2.100-192.0.2.199
  tandem setup --lan eth1 --lan-address 192.0.2.1/24 --wan eth0 --wan-address pppoe --pppoe-user NAME --wan-vlan 7 --ipv6")]
pub struct SetupArgs {
    #[command(flatten)]
    answers: SiteOptions,
    /// The file to write; '-' is standard output, where a password is hidden.
    #[arg(long, short, value_name = "FILE", default_value = "site.conf")]
    output: PathBuf,
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
}

impl SetupArgs {
    /// The configuration for these options, without writing it. `input` has the missing answers, one per line.
    pub fn configuration(&self, input: &str) -> Result<String, Failure> {
        let answers = self.answers.clone();
        answers
            .prompt_for_missing(&mut input.as_bytes(), &mut io::sink(), false)?
            .configuration()
    }
}

/// Runs `tandem setup`.
pub fn run_setup(args: &SetupArgs) -> ExitCode {
    exit_status(write_site_config(args), args.json)
}

fn write_site_config(args: &SetupArgs) -> Result<(), Failure> {
    let file = Some(args.output.as_path()).filter(|it| *it != Path::new("-"));
    if let Some(file) = file.filter(|it| it.exists()) {
        return Err(Failure::command(format!(
            "{} exists; remove it, or choose another file with --output",
            file.display()
        )));
    }
    let answers = args.answers.clone();
    let is_terminal = io::stdin().is_terminal();
    let site =
        answers.prompt_for_missing(&mut io::stdin().lock(), &mut io::stderr(), is_terminal)?;
    let text = site.configuration()?;
    let has_password = matches!(site.wan_address, WanAddress::Pppoe { .. });
    if let Some(file) = file {
        let mode = if has_password { 0o600 } else { 0o666 };
        file.parent()
            .map_or(Ok(()), std::fs::create_dir_all)
            .and_then(|()| {
                File::options()
                    .write(true)
                    .create_new(true)
                    .mode(mode)
                    .open(file)
            })
            .and_then(|mut it| it.write_all(text.as_bytes()))
            .map_err(|error| Failure::unwritable(file, &error))?;
    }
    let name = file.map(Path::to_string_lossy);
    let text = mask_secrets(&text);
    let mut next = next_steps_text(name.as_deref().unwrap_or("site.conf"), &site);
    if has_password && file.is_none() {
        next = format!(
            "Replace {SECRET_MASK} with the PPPoE password, which only --output FILE writes.\n{next}"
        );
    }
    if args.json {
        let object = json!({ "file": name, "configuration": text, "next_steps": next });
        writeln!(io::stdout(), "{object}")?;
    } else if let Some(name) = name {
        let IpPair(a, b) = site.node_addresses;
        let summary = format!("Wrote {name}. The nodes use {a} and {b} on the LAN.");
        write!(io::stdout(), "{summary}\n\n{next}")?;
    } else {
        write!(io::stdout(), "{text}")?;
        write!(io::stderr(), "\n{next}")?;
    }
    Ok(())
}

fn shell_quote(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// The command that adds an address hook to `node.toml`, on a new line.
fn add_hook_command(program: &str) -> String {
    // A JSON string without control characters is also a TOML string.
    let command = shell_quote(&format!("command = {}", json!([program])));
    format!(
        "\n  printf '%s\\n' '' '[[hook]]' 'event = \"address\"' {command} >>/etc/tandem/node.toml"
    )
}

fn next_steps_text(file: &str, site: &SiteSettings) -> String {
    let (file, IpPair(a, b)) = (shell_quote(file), site.ha_addresses);
    let (program, router) = (site.uplink.address_hook.as_deref(), &site.router);
    let add_hook = program.map_or_default(add_hook_command);
    let install_hook = program.map_or_default(|it| format!("\nInstall {it} on both nodes."));
    format!("\
Bring the LAN and WAN devices up without addresses. On the HA link, give node a {a} and node b {b}.{install_hook}
On node a:
  tandem cluster init --cluster site --router {router} --node a --address {a}:7400 --configuration {file}{add_hook}
  systemctl enable --now tandem
  tandem cluster token
On node b, with that token:
  tandem cluster join --token TOKEN --node b --address {b}:7400{add_hook}
  systemctl enable --now tandem
  tandem show ha
For the web page, run 'tandem create-admin --interface lan'.
To add a witness, start with 'tandem cluster token --kind witness'.
")
}

/// The configuration that `tandem setup` writes for the complete `options`, with the PPPoE password `swordfish`.
#[cfg(test)]
pub(crate) fn configuration_for_options(options: &str) -> String {
    use clap::FromArgMatches as _;

    let command = SiteOptions::augment_args(clap::Command::new("setup").no_binary_name(true));
    let matches = command.try_get_matches_from(options.split(' ')).unwrap();
    let answers = SiteOptions::from_arg_matches(&matches).unwrap();
    let site = answers.prompt_for_missing(&mut b"swordfish".as_slice(), &mut io::sink(), false);
    site.unwrap().configuration().unwrap()
}
