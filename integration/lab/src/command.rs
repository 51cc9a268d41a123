//! `tandem lab`. Benchmarks and the simulator are in a second binary, `tandem-lab`, so that the demo does not build them.

use std::ffi::OsString;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitCode};

use anyhow::{Context as _, Result, ensure};
use clap::{Args, Subcommand};

use crate::demo::observe::{self, ObserveArgs};
use crate::failure::{EXIT_MISSING_PACKAGE, OutputFormat};
use crate::pppoe::command::PppoeProviderArgs;
use crate::sandbox::PROGRAM_ENV_VAR;

const LAB_BINARY: &str = "tandem-lab";
/// The manifest of the second binary, in the checkout that this binary was built from.
const LAB_MANIFEST: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../bench/Cargo.toml");

/// Subcommands of `tandem lab`.
#[derive(Clone, Debug, Subcommand)]
pub enum LabCommand {
    /// Benchmark Tandem against the equivalent Linux tools.
    #[command(after_help = "Examples:\n  tandem lab bench --help\n  tandem lab bench failover")]
    Bench(ForwardedArgs),
    /// Fail a node while Prometheus scrapes the pair, and show the recorded metrics.
    Observe(ObserveArgs),
    /// Run a PPPoE provider on a lab device, without PPP in the kernel.
    PppoeProvider(PppoeProviderArgs),
    /// Simulate clusters with fault injection on a virtual network, clock and disk.
    #[command(after_help = "Examples:\n  tandem lab sim --help\n  tandem lab sim --seeds 500")]
    Sim(ForwardedArgs),
}

/// The arguments of a command that `tandem-lab` parses.
#[derive(Args, Clone, Debug)]
#[command(disable_help_flag = true)]
pub struct ForwardedArgs {
    /// Passed to tandem-lab; --help lists them.
    #[arg(allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Runs a `tandem lab` command. Must be called before the process starts any thread.
pub fn run(command: &LabCommand) -> ExitCode {
    let (name, ForwardedArgs { arguments }) = match command {
        LabCommand::Bench(args) => ("bench", args),
        LabCommand::Sim(args) => ("sim", args),
        LabCommand::Observe(args) => return observe::run(args),
        LabCommand::PppoeProvider(args) => return crate::pppoe::command::run(args),
    };
    let error = match lab_binary_command() {
        Ok(mut lab) => anyhow::Error::new(lab.arg(name).args(arguments).exec())
            .context(format!("cannot run {LAB_BINARY}")),
        Err(error) => error,
    };
    let format = OutputFormat::from_json_flag(arguments.iter().any(|word| word == "--json"));
    format.report_error(&format!("{error:#}"), EXIT_MISSING_PACKAGE)
}

/// A command for the `tandem-lab` beside this binary. In a checkout, cargo first brings it up to date.
fn lab_binary_command() -> Result<Command> {
    let program = std::env::current_exe().context("cannot locate this program")?;
    let directory = program.parent().context("this program has no directory")?;
    let mut remedy =
        "install it from a checkout with 'cargo install --locked --profile dist --path integration/bench'".to_owned();
    if let Some(profile) = cargo_profile(directory) {
        let build = format!("'cargo build --profile {profile} -p bench'");
        // A build under sudo would leave files that the checkout's owner cannot replace.
        if directory.metadata()?.uid() == nix::unistd::geteuid().as_raw() {
            build_lab_binary(profile, directory).with_context(|| format!("{build} failed"))?;
        } else {
            eprintln!("note: another user owns this build, so {LAB_BINARY} is not rebuilt");
        }
        remedy = format!("run {build} as the owner of that directory");
    }
    let lab = directory.join(LAB_BINARY);
    ensure!(
        lab.is_file(),
        "benchmarks and the simulator need {}; {remedy}",
        lab.display()
    );
    let mut command = Command::new(lab);
    if std::env::var_os(PROGRAM_ENV_VAR).is_none() {
        command.env(PROGRAM_ENV_VAR, &program);
    }
    Ok(command)
}

/// The profile that cargo builds into `directory`, if it is an output directory and the checkout still exists.
fn cargo_profile(directory: &Path) -> Option<&str> {
    let is_checkout = directory.join(".cargo-lock").exists() && Path::new(LAB_MANIFEST).exists();
    let name = directory.file_name()?.to_str().filter(|_| is_checkout)?;
    Some(if name == "debug" { "dev" } else { name })
}

fn build_lab_binary(profile: &str, directory: &Path) -> Result<()> {
    // Only this package is named: a joint build would turn on the simulator's tokio features in `tandem`.
    let status = Command::new(std::env::var_os("CARGO").unwrap_or("cargo".into()))
        .args(["build", "--package", "bench", "--profile", profile])
        .arg("--target-dir")
        .arg(directory.join(".."))
        // rustup and cargo look for their settings from the working directory upwards.
        .current_dir(Path::new(LAB_MANIFEST).with_file_name(""))
        .status()
        .context("cannot run cargo")?;
    ensure!(status.success(), "{status}");
    Ok(())
}
