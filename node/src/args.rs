//! Command-line arguments of `tandem`.

use std::path::PathBuf;

use admin::bootstrap;
use clap::{Args, CommandFactory as _, Parser, Subcommand};

/// Two Linux machines, one gateway: a highly available, session-aware router.
#[derive(Debug, Parser)]
#[command(name = "tandem", version = env!("TANDEM_VERSION"), propagate_version = true, args_conflicts_with_subcommands = true, after_help = HELP_EXAMPLES)]
pub(crate) struct Arguments {
    /// The command to run; without one, the shell opens.
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    #[command(flatten)]
    pub(crate) shell: cli::ShellArgs,
}

impl Arguments {
    /// Parses the arguments of this process, and exits if they are invalid.
    pub(crate) fn parse_or_exit() -> Self {
        Self::try_parse().unwrap_or_else(|error| {
            let words = std::env::args_os().map(|word| word.into_string().ok());
            let words: Option<Vec<_>> = words.skip(1).collect();
            let again =
                words.and_then(|words| Some(normalize_args(&words)).filter(|it| *it != words));
            let again = again.unwrap_or_else(|| error.exit());
            Self::parse_from(["tandem".to_owned()].into_iter().chain(again))
        })
    }
}

/// Rewrites the command-line arguments into the form that clap expects: `--socket` may precede the command, and `show`
/// and `request` may use the shell's syntax.
fn normalize_args(words: &[String]) -> Vec<String> {
    let (socket, command) = words.split_at(match words {
        [option, _, _, ..] if option == "--socket" => 2,
        [option, _, ..] if option.starts_with("--socket=") => 1,
        _ => 0,
    });
    let command = match command.first().map(|it| it.to_ascii_lowercase()).as_deref() {
        Some(
            "show" | "request" | "clear" | "trace" | "delete" | "ping" | "service-ping"
            | "traceroute",
        ) => cli::add_option_dashes(&Arguments::command(), command),
        _ => command.to_vec(),
    };
    [&command, socket].concat()
}

const HELP_EXAMPLES: &str = "\
Examples:
  tandem demo                              demonstrate a failover that keeps every session
  tandem setup                             write a first configuration
  tandem node --config /etc/tandem/node.toml
  tandem                                   open the shell on the local node
  tandem show ha --json
  tandem request cluster unfreeze
  tandem configure commit site.conf --base 4
  tandem cluster status
  tandem validate site.conf";

/// The top-level commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a router node: forwarding, VRRP, replication, operator API.
    #[command(after_help = "Examples:\n  tandem node\n  tandem node --config /etc/tandem/a.toml")]
    Node(ProcessArgs),
    /// Run a witness: a Raft voter that holds no sessions and forwards no packets.
    #[command(after_help = "Examples:\n  tandem witness --config /etc/tandem/witness.toml")]
    Witness(ProcessArgs),
    /// Build a lab in namespaces of its own, kill the active router, and show what was lost.
    #[cfg(feature = "lab")]
    Demo(lab::demo::DemoArgs),
    /// Run lab tools and benchmarks.
    #[cfg(feature = "lab")]
    #[command(subcommand)]
    Lab(lab::command::LabCommand),
    /// Placeholder for `demo` and `lab` that explains why this build lacks them.
    #[cfg(not(feature = "lab"))]
    #[command(alias = "demo", hide = true, disable_help_flag = true)]
    Lab {
        #[arg(allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Open the interactive shell, or run shell commands from a script.
    #[command(after_help = cli::SHELL_EXAMPLES)]
    Shell {
        /// Shell commands, one per argument.
        #[arg(value_name = "LINE")]
        lines: Vec<String>,
        #[command(flatten)]
        args: cli::ShellArgs,
    },
    /// Write man pages and completions for bash, fish and zsh.
    #[command(hide = true)]
    Generate {
        /// Where to install them, such as /usr/local/share.
        directory: PathBuf,
    },
    /// Review the candidate that a node writes to standard input.
    #[command(name = review::child::COMMAND, hide = true)]
    ReviewCandidate,
    /// Serve HTTPS for the node that is at standard input.
    #[command(name = ops::web::link::COMMAND, hide = true)]
    WebServer,
    /// Monitor both nodes live: threads, sessions, interfaces, alarms.
    Top(cli::TopArgs),
    #[command(flatten)]
    Diagnostic(cli::DiagnosticCommand),
    /// Check the kernel, privileges, devices and daemons, and print a fix for each problem.
    Doctor(admin::doctor::DoctorArgs),
    /// Show the state of a running node.
    #[command(subcommand)]
    Show(cli::ShowCommand),
    /// Run an operational command on a node.
    #[command(subcommand)]
    Request(cli::RequestCommand),
    /// Reset counters or protocol state.
    #[command(subcommand)]
    Clear(cli::ClearCommand),
    /// Show the tenant, service, rule, route, NAT and verdict for a flow.
    Trace(cli::TraceArgs),
    /// Delete state of a running router.
    #[command(subcommand)]
    Delete(cli::DeleteCommand),
    /// Change the cluster's configuration.
    #[command(subcommand)]
    Configure(cli::ConfigureCommand),
    /// Connect sites through a hub, with encryption.
    #[command(subcommand)]
    Peer(cli::PeerCommand),
    /// Add and remove the users of a tunnel.
    #[command(subcommand)]
    Tunnel(cli::TunnelCommand),
    /// Create a cluster and manage its members.
    #[command(subcommand)]
    Cluster(cli::ClusterCommand),
    /// Save this node's configuration, secrets and identity in one file.
    #[command(
        after_help = "The file holds private keys. It is encrypted only if the configuration has a backup-recipient.\n\nExamples:\n  tandem backup /root/west.backup\n  ssh root@gateway tandem backup - >west.backup"
    )]
    Backup(bootstrap::backup::BackupArgs),
    /// Rebuild a lost cluster from a backup. Run it on each empty machine.
    #[command(
        after_help = "While any node of the cluster still runs, use 'tandem cluster replace' instead.\n\nExamples:\n  tandem restore west.backup --node a\n  tandem restore west.backup.age --identity key.txt --node b"
    )]
    Restore(bootstrap::restore::RestoreArgs),
    /// Give a former port back to this machine's Linux, which opens it to the hosts on its link.
    #[command(after_help = "Examples:\n  tandem release-port eth2")]
    ReleasePort(bootstrap::ports::ReleasePortArgs),
    /// Write the configuration of a NAT pair from a few questions or options.
    Setup(cli::SetupArgs),
    /// Create an administrator, enable the web page and print its URL.
    CreateAdmin(cli::AdminArgs),
    /// Convert an OPNsense, pfSense, VyOS, SSR or keepalived configuration.
    Import(cli::ImportArgs),
    /// Check a configuration file, or a node.toml, without applying it.
    Validate(cli::ValidateArgs),
}

/// The arguments of `tandem node` and `tandem witness`.
#[derive(Debug, Args)]
pub(crate) struct ProcessArgs {
    /// The bootstrap file: name, members, HA links, data directory.
    #[arg(long, value_name = "FILE", default_value = "/etc/tandem/node.toml")]
    pub(crate) config: PathBuf,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every command's help has an example, and every command that exits by itself has `--json`.
    #[test]
    fn every_command_has_an_example_and_one_shot_commands_have_json() {
        let mut open = vec![("tandem".to_owned(), Arguments::command())];
        while let Some((words, command)) = open.pop() {
            let inner = command.get_subcommands().filter(|it| !it.is_hide_set());
            open.extend(inner.map(|it| (format!("{words} {}", it.get_name()), it.clone())));
            if command.is_subcommand_required_set() {
                continue;
            }
            let help = command.get_after_help().map(ToString::to_string);
            assert!(
                help.is_some_and(|it| it.contains(&format!("\n  {words}"))),
                "{words} has no example"
            );
            let is_long_running = [
                "tandem",
                "tandem node",
                "tandem witness",
                "tandem shell",
                "tandem lab pppoe-provider",
            ]
            .contains(&words.as_str());
            let has_json = command
                .get_arguments()
                .any(|it| it.get_long() == Some("json"));
            // `tandem-lab` parses the options of these.
            let is_forwarded = ["tandem lab bench", "tandem lab sim"].contains(&words.as_str());
            assert!(
                has_json || is_long_running || is_forwarded,
                "{words} has no --json"
            );
        }
    }

    #[test]
    fn socket_option_may_precede_the_command_and_options_may_omit_dashes() {
        for (typed, read) in [
            ("--socket s show ha json", "show ha --json --socket s"),
            ("--socket=s cluster status", "cluster status --socket=s"),
            ("--socket s", "--socket s"),
        ] {
            let words: Vec<_> = typed.split(' ').map(str::to_owned).collect();
            let words = normalize_args(&words);
            assert_eq!(words.join(" "), read);
            Arguments::try_parse_from(["tandem".to_owned()].into_iter().chain(words)).unwrap();
        }
    }
}
