//! `tandem import FORMAT FILE`: prints a converted configuration, and notes on standard error.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, ValueEnum};
use import::Note;
use serde_json::json;

use crate::failure::Failure;
use crate::regular_file::read_regular_file;
use crate::render::escape_controls;
use crate::show::exit_status;

/// The arguments of `tandem import`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Standard error lists each statement that is not carried over, and each value that you must supply.

Examples:
  tandem import opnsense config.xml > site.conf
  tandem import vyos config.boot > site.conf
  tandem import ssr running.txt > site.conf
  tandem import keepalived /etc/keepalived/keepalived.conf > site.conf")]
pub struct ImportArgs {
    /// The format of the file.
    #[arg(value_enum)]
    format: ImportFormat,
    /// The file to convert.
    file: PathBuf,
    /// Print one JSON object with the configuration and the notes.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ImportFormat {
    /// The config.xml of OPNsense.
    Opnsense,
    /// The config.xml of pfSense.
    Pfsense,
    /// The config.boot of VyOS 1.3 to 1.5, or the output of 'show configuration commands'.
    Vyos,
    /// The output of 'show config running' on a Session Smart Router.
    Ssr,
    /// The keepalived.conf of one machine of a pair.
    Keepalived,
}

/// Runs `tandem import`.
pub fn run_import(args: &ImportArgs) -> ExitCode {
    exit_status(convert_and_print(args), args.json)
}

fn convert_and_print(args: &ImportArgs) -> Result<(), Failure> {
    let text = read_regular_file(&args.file, types::MAX_CONFIGURATION_BYTES)
        .map_err(|cause| Failure::unreadable(&args.file, cause))?;
    let result = match args.format {
        ImportFormat::Opnsense => import::convert_opnsense(&text),
        ImportFormat::Pfsense => import::convert_pfsense(&text),
        ImportFormat::Vyos => import::convert_vyos(&text),

        ImportFormat::Ssr => import::convert_ssr(&text),
        ImportFormat::Keepalived => import::convert_keepalived(&text),
    };
    let import = result.map_err(|error| {
        Failure::command(format!("cannot import {}: {error}", args.file.display()))
    })?;
    if args.json {
        let note = |it: &Note| {
            json!({
                "kind": it.kind.name(),
                "source_line": it.source_line,
                "output_line": it.output_line,
                "subject": it.subject,
                "message": it.message,
            })
        };
        let notes: Vec<_> = import.notes.iter().map(note).collect();
        let object = json!({ "configuration": import.configuration, "valid": import.is_valid(), "notes": notes });
        writeln!(io::stdout(), "{}", escape_controls(&object.to_string()))?;
        return Ok(());
    }
    io::stdout().write_all(escape_controls(&import.configuration).as_bytes())?;
    let mut err = io::stderr().lock();
    for note in &import.notes {
        writeln!(err, "{note}")?;
    }
    let summary = if import.is_valid() {
        "The configuration is valid. Review it before you commit it."
    } else {
        "The configuration is incomplete. Resolve each 'supply' note, then run 'tandem validate'."
    };
    Ok(writeln!(err, "{summary}")?)
}
