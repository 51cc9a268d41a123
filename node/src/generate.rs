//! `tandem generate`: writes man pages and shell completions from the command-line definition.

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::Command;
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};

#[cfg(all(test, feature = "lab"))]
mod manual;

const COMPLETION_FILES: [(Shell, &str); 3] = [
    (Shell::Bash, "bash-completion/completions/tandem"),
    (Shell::Fish, "fish/vendor_completions.d/tandem.fish"),
    (Shell::Zsh, "zsh/site-functions/_tandem"),
];

/// Writes the man pages and shell completions under `share`, a directory such as `/usr/local/share`.
pub(crate) fn run(command: Command, share: &Path) -> ExitCode {
    match write_generated_files(command, share) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn write_generated_files(command: Command, share: &Path) -> Result<()> {
    let mut command = command.disable_help_subcommand(true);
    command.build();
    for (shell, file) in COMPLETION_FILES {
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut command, "tandem", &mut script);
        write_file(&share.join(file), &script)?;
    }
    write_man_pages(&command, &share.join("man/man1"))
}

fn write_man_pages(command: &Command, directory: &Path) -> Result<()> {
    // clap_mangen would reflow the examples into one paragraph, so they get a section of their own.
    let man = Man::new(command.clone().after_help(None::<&str>))
        .source(concat!("Tandem ", env!("CARGO_PKG_VERSION")));
    let mut page = Vec::new();
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    synopsis(command).to_writer(&mut page)?;
    man.render_description_section(&mut page)?;
    man.render_options_section(&mut page)?;
    if command.has_subcommands() {
        man.render_subcommands_section(&mut page)?;
    }
    let mut end = Roff::new();
    if let Some(notes) = command.get_after_help() {
        end.control("SH", ["NOTES"]).control("nf", []);
        end.text([roman(notes.to_string())]).control("fi", []);
    }
    end.control("SH", ["SEE ALSO"]);
    end.text([roman("The manual in /usr/share/doc/tandem")]);
    end.to_writer(&mut page)?;
    write_file(&directory.join(man.get_filename()), &page)?;

    command
        .get_subcommands()
        .filter(|subcommand| !subcommand.is_hide_set())
        .try_for_each(|subcommand| write_man_pages(subcommand, directory))
}

/// Builds a man page's SYNOPSIS section from the usage line of `--help`, because `clap_mangen`'s own omits option
/// values.
fn synopsis(command: &Command) -> Roff {
    let usage = command.clone().render_usage().to_string();
    let mut roff = Roff::new();
    roff.control("SH", ["SYNOPSIS"]);
    for line in usage.trim_start_matches("Usage:").lines() {
        roff.text([roman(line.trim())]).control("br", []);
    }
    roff
}

fn write_file(file: &Path, contents: &[u8]) -> Result<()> {
    file.parent()
        .map_or(Ok(()), std::fs::create_dir_all)
        .and_then(|()| std::fs::write(file, contents))
        .with_context(|| format!("cannot write {}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn man_page_synopsis_shows_the_value_of_a_required_option() {
        let option = clap::Arg::new("FILE").long("config").required(true);
        let page = synopsis(&Command::new("run").arg(option)).to_roff();
        assert!(page.contains("\nrun \\-\\-config <FILE>\n"), "{page}");
    }
}
