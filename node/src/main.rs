//! The `tandem` binary: parses the command line and runs a node, a witness, the lab or a client command.
//!
//! `ARCHITECTURE.md` lists the modules, and which of them may import which.

mod api;
mod args;
mod configuration;
mod generate;
mod health;
mod monitoring;
mod peer_calls;
mod probe;
mod process;
mod quorum;
mod records;
mod redundancy;

mod role_history;
mod rule_log;
mod shutdown;
mod snmp;
mod status;
mod telemetry;
mod wiring;
mod witness;

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use admin::bootstrap::node_toml::read_bootstrap;
use admin::client_command::run_client_command;
use admin::{bootstrap, doctor};
use anyhow::Context;
use args::{Arguments, Command};
use clap::CommandFactory as _;

/// How long process exit waits for blocking system calls that are still running.
const RUNTIME_STOP_TIMEOUT: Duration = Duration::from_secs(1);

fn main() -> ExitCode {
    let arguments = Arguments::parse_or_exit();
    let shell = Command::Shell {
        lines: Vec::new(),
        args: arguments.shell,
    };
    match arguments.command.unwrap_or(shell) {
        Command::Shell { lines, args } => run_client_command(cli::run_shell(args, lines)),
        Command::Generate { directory } => generate::run(Arguments::command(), &directory),
        Command::ReviewCandidate => review::child::serve(),
        Command::WebServer => https::run(),
        Command::Diagnostic(command) => run_client_command(cli::run_diagnostic(command)),
        Command::Doctor(args) => run_client_command(doctor::run_doctor(args)),
        Command::Top(args) => run_client_command(cli::run_top(args)),
        Command::Node(args) => run_process(&args.config, ProcessKind::Node),
        Command::Witness(args) => run_process(&args.config, ProcessKind::Witness),
        // The lab enters new namespaces, which the kernel allows only while the process has a single thread.
        #[cfg(feature = "lab")]
        Command::Demo(args) => lab::demo::run(&args),
        #[cfg(feature = "lab")]
        Command::Lab(command) => lab::command::run(&command),
        #[cfg(not(feature = "lab"))]
        Command::Lab { .. } => {
            eprintln!("error: this build has no demo or lab; rebuild it with '--features lab'");
            ExitCode::from(2)
        }
        Command::Show(command) => run_client_command(cli::run_show(command)),
        Command::Clear(command) => run_client_command(cli::run_request(command.into())),
        Command::Request(command) => run_client_command(cli::run_request(command)),
        Command::Trace(args) => run_client_command(cli::run_trace(args)),
        Command::Delete(command) => run_client_command(cli::run_delete(command)),
        Command::Configure(command) => run_client_command(cli::run_configure(command)),
        Command::Tunnel(command) => run_client_command(cli::run_tunnel(command)),
        Command::Peer(command) => run_client_command(cli::run_peer(command)),
        Command::Cluster(command) => bootstrap::run_cluster_command(command),
        Command::Backup(args) => bootstrap::backup::run(&args),
        Command::Restore(args) => bootstrap::restore::run(&args),
        Command::ReleasePort(args) => bootstrap::ports::run_release(&args),
        Command::Setup(args) => cli::run_setup(&args),
        Command::CreateAdmin(args) => run_client_command(cli::run_create_admin(args)),
        Command::Import(args) => cli::run_import(&args),
        Command::Validate(args) => {
            cli::run_validate(&args, bootstrap::find_identity_problems, |old, new| {
                let mut found = review::review_config(old, new, None);
                found
                    .problems
                    .extend(review::overruled::overruled_access(new));
                (found.access_changes, found.problems)
            })
        }
    }
}

#[derive(Clone, Copy)]
enum ProcessKind {
    Node,
    Witness,
}

fn run_process(file: &Path, kind: ProcessKind) -> ExitCode {
    runtime::resident::configure_allocator();
    crate::telemetry::subscriber::install_subscriber(matches!(kind, ProcessKind::Node));
    if matches!(kind, ProcessKind::Node)
        && let Err(refusal) = runtime::resident::lock_process_memory()
    {
        tracing::warn!(
            %refusal,
            "memory cannot be locked: paging may delay heartbeats and cause a failover. Grant CAP_IPC_LOCK, or \
             LimitMEMLOCK=infinity in a systemd unit"
        );
    }
    let ended = run_member(file, kind);
    crate::telemetry::log_queue::flush();
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            if let Some(diverged) =
                error.downcast_ref::<features::sessions::divergence::StateDivergedError>()
            {
                let refused = diverged.exec_self();
                eprintln!("error: automatic restart failed: {refused}; start the node manually");
            }
            eprintln!("error: {error:#}");
            match error.downcast_ref::<bootstrap::removed::MemberRemovedError>() {
                Some(_) => ExitCode::from(bootstrap::removed::EXIT_REMOVED),
                None => ExitCode::FAILURE,
            }
        }
    }
}

fn run_member(file: &Path, kind: ProcessKind) -> anyhow::Result<()> {
    let bootstrap = read_bootstrap(file)?;
    bootstrap::removed::check_not_removed(&bootstrap.data_directory)?;
    for problem in bootstrap::world_readable_keys(&bootstrap) {
        tracing::warn!(%problem, "node.toml");
    }
    // Two providers in one process would panic at the first handshake; this one is chosen here.
    let provider = identity::crypto_provider();
    if provider.install_default().is_err() {
        anyhow::bail!("another TLS provider was installed before ours");
    }
    // A witness needs only a single-threaded runtime: its main work is Raft, which has its own thread.
    let mut builder = match kind {
        ProcessKind::Node => tokio::runtime::Builder::new_multi_thread(),
        ProcessKind::Witness => tokio::runtime::Builder::new_current_thread(),
    };
    let runtime = builder
        .worker_threads(2)
        .thread_name("tandem")
        .enable_all()
        .build()
        .context("cannot start the async runtime")?;
    let ended = runtime.block_on(async {
        match kind {
            ProcessKind::Node => wiring::run(&bootstrap, file).await,
            ProcessKind::Witness => witness::run(&bootstrap, file).await,
        }
    });
    // A call into a device driver may block indefinitely.
    runtime.shutdown_timeout(RUNTIME_STOP_TIMEOUT);
    ended
}
