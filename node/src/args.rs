//! The words after `tandem`.

use std::path::PathBuf;

use clap::{Args, CommandFactory as _, Parser, Subcommand};

use crate::bootstrap;

/// Two Linux machines, one gateway: a session-smart router that survives its own death.
#[derive(Debug, Parser)]
#[command(name = "tandem", version, propagate_version = true, args_conflicts_with_subcommands = true, after_help = EXAMPLES)]
pub(crate) struct Arguments {
    /// What to do; without it, the shell.
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    #[command(flatten)]
    pub(crate) shell: cli::ShellArgs,
}

impl Arguments {
    /// Those of this process, which ends here if they make no sense.
    pub(crate) fn read() -> Self {
        Self::try_parse().unwrap_or_else(|error| {
            let words = std::env::args_os().map(|word| word.into_string().ok());
            let words: Option<Vec<_>> = words.skip(1).collect();
            let again = words.and_then(|words| Some(reworded(&words)).filter(|it| *it != words));
            let again = again.unwrap_or_else(|| error.exit());
            Self::parse_from(["tandem".to_owned()].into_iter().chain(again))
        })
    }
}

/// `words` as the table reads them: `--socket` may come before the command, and `show` and `request` may be written as in the shell.
fn reworded(words: &[String]) -> Vec<String> {
    let (socket, command) = words.split_at(match words {
        [option, _, _, ..] if option == "--socket" => 2,
        [option, _, ..] if option.starts_with("--socket=") => 1,
        _ => 0,
    });
    let command = match command.first().map(String::as_str) {
        Some("show" | "request") => cli::with_dashes(&Arguments::command(), command),
        _ => command.to_vec(),
    };
    [&command, socket].concat()
}

const EXAMPLES: &str = "\
Examples:
  tandem demo                              watch a router die without one session noticing
  tandem node --config /etc/tandem/node.toml
  tandem                                   the shell, at this machine's node
  tandem show ha --json
  tandem request cluster thaw
  tandem configure commit site.conf --base 4
  tandem cluster status
  tandem validate site.conf";

/// Everything the one binary can be.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a router node: forwarding, VRRP, replication, operator API.
    #[command(after_help = "Examples:\n  tandem node\n  tandem node --config /etc/tandem/a.toml")]
    Node(ProcessArgs),
    /// Run a witness: it votes, it holds no sessions and forwards nothing.
    #[command(after_help = "Examples:\n  tandem witness --config /etc/tandem/witness.toml")]
    Witness(ProcessArgs),
    /// Build a lab in namespaces of its own, kill the active router, and show what was lost.
    #[cfg(feature = "lab")]
    Demo(lab::demo::DemoArgs),
    /// Laboratory: measure Tandem beside what it replaces.
    #[cfg(feature = "lab")]
    #[command(subcommand)]
    Lab(bench::LabCommand),
    /// Stands in for `demo` and `lab`, to say why they are missing.
    #[cfg(not(feature = "lab"))]
    #[command(alias = "demo", hide = true, disable_help_flag = true)]
    Lab {
        #[arg(allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Look around and edit the configuration, with completion and help; or run such lines from a script.
    #[command(after_help = cli::SHELL_EXAMPLES)]
    Shell {
        /// Each is one line.
        #[arg(value_name = "LINE")]
        lines: Vec<String>,
        #[command(flatten)]
        args: cli::ShellArgs,
    },
    /// Both nodes at a glance, live: threads, sessions, interfaces, alarms.
    Top(cli::TopArgs),
    /// Ask a running node.
    #[command(subcommand)]
    Show(cli::ShowCommand),
    /// Tell a running node to do something.
    #[command(subcommand)]
    Request(cli::RequestCommand),
    /// Change what the cluster runs.
    #[command(subcommand)]
    Configure(cli::ConfigureCommand),
    /// Build a cluster, let machines in, let them go.
    #[command(subcommand)]
    Cluster(cli::ClusterCommand),
    /// Save this node's configuration, secrets and identity in one file.
    #[command(
        after_help = "The file holds private keys and is not encrypted.\n\nExamples:\n  tandem backup /root/west.backup"
    )]
    Backup(bootstrap::backup::BackupArgs),
    /// Rebuild a lost cluster from a backup. Run it on each empty machine.
    #[command(
        after_help = "While any node of the cluster still runs, use 'tandem cluster replace' instead.\n\nExamples:\n  tandem restore west.backup --node a\n  tandem restore west.backup --node b"
    )]
    Restore(bootstrap::restore::RestoreArgs),
    /// Check a configuration file, or a node.toml, without touching anything.
    Validate(cli::ValidateArgs),
}

/// How a node or a witness is told who it is.
#[derive(Debug, Args)]
pub(crate) struct ProcessArgs {
    /// The bootstrap file: name, members, HA links, data directory.
    #[arg(long, value_name = "FILE", default_value = "/etc/tandem/node.toml")]
    pub(crate) config: PathBuf,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Those of `show` and `request` are run in the tests of the shell.
    #[test]
    fn every_command_has_an_example_and_all_that_end_have_json() {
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
            let goes_on = ["tandem", "tandem node", "tandem witness", "tandem shell"]
                .contains(&words.as_str());
            let has_json = command
                .get_arguments()
                .any(|it| it.get_long() == Some("json"));
            assert!(has_json || goes_on, "{words} has no --json");
        }
    }

    #[test]
    fn the_socket_may_come_first_and_options_without_dashes() {
        for (typed, read) in [
            ("--socket s show ha json", "show ha --json --socket s"),
            ("--socket=s cluster status", "cluster status --socket=s"),
            ("--socket s", "--socket s"),
        ] {
            let words: Vec<_> = typed.split(' ').map(str::to_owned).collect();
            let words = reworded(&words);
            assert_eq!(words.join(" "), read);
            Arguments::try_parse_from(["tandem".to_owned()].into_iter().chain(words)).unwrap();
        }
    }
}
