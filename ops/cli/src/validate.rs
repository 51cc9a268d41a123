//! `tandem validate FILE`: lists all problems in a file, each with its path, value and reason.

use core::fmt::Write as _;
use std::path::Path;
use std::process::ExitCode;

use config::text_file::MAX_BOOTSTRAP_BYTES;
use config::{Bootstrap, Problem, Problems, Severity, Valid};
use serde::Serialize;

use crate::args::ValidateArgs;
use crate::failure::{EXIT_COMMAND, Failure};
use crate::regular_file::{configuration_in, configuration_text, text_of};
use crate::show::{Page, print};
use crate::view::access_changes;

/// Most problems that people are shown: more than anybody mends before asking again.
const MOST_SHOWN: usize = 100;

/// Result of validating a file.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Verdict {
    /// Whether it can be used.
    pub valid: bool,
    /// What to print.
    pub page: Page,
}

/// Finds what is wrong with the files that a node.toml names besides the configuration: who runs a node can tell.
pub type Inspect = fn(&Bootstrap) -> Vec<Problem>;

/// Analyses the policy of a configuration. Returns the access difference from an older one, and the problems.
pub type Review = fn(Option<&Valid>, &Valid) -> (Vec<String>, Vec<Problem>);

/// Runs `tandem validate FILE` and says how it went.
pub fn run_validate(args: &ValidateArgs, inspect: Inspect, review: Review) -> ExitCode {
    let printed = validate(args, inspect, review).and_then(|verdict| {
        print(&verdict.page)?;
        Ok(if verdict.valid {
            ExitCode::SUCCESS
        } else {
            ExitCode::from(EXIT_COMMAND)
        })
    });
    printed.unwrap_or_else(|failure| failure.report(args.json))
}

/// Checks the file and returns what to print.
pub fn validate(args: &ValidateArgs, inspect: Inspect, review: Review) -> Result<Verdict, Failure> {
    let file = &args.file;
    let is_bootstrap = file
        .extension()
        .is_some_and(|it| it.eq_ignore_ascii_case("toml"));
    let (problems, access) = match &args.against {
        None if is_bootstrap => (check_bootstrap(file, inspect)?, None),
        Some(_) if is_bootstrap => {
            let reason = "--against compares two configurations, and a node.toml is not one";
            return Err(Failure::Cannot(reason.to_owned()));
        }
        against => {
            let old = against.as_deref().map(old_configuration).transpose()?;
            check_configuration(&configuration_in(file)?, old.as_ref(), review)
        }
    };
    let valid = problems.errors() == 0;
    let out = if args.json {
        let report = Report {
            access,
            ..json(file, valid, &problems)
        };
        serde_json::to_string(&report)? + "\n"
    } else {
        let access = match access.as_deref() {
            None => String::new(),
            Some([]) => "\nAccess does not change.\n".to_owned(),
            Some(lines) => format!("\n{}", access_changes(lines, "")),
        };
        people(file, valid, &problems) + &access
    };
    Ok(Verdict {
        valid,
        page: Page {
            out,
            err: String::new(),
        },
    })
}

fn check_bootstrap(file: &Path, inspect: Inspect) -> Result<Problems, Failure> {
    let text = text_of(file, MAX_BOOTSTRAP_BYTES).map_err(|cause| Failure::Unreadable {
        path: file.to_owned(),
        cause,
    })?;
    let folder = file.parent().unwrap_or(Path::new(""));
    Ok(Problems::from(match config::bootstrap::read(&text) {
        Ok(bootstrap) => {
            let bootstrap = bootstrap.rooted_in(folder);
            [check_together(&bootstrap), inspect(&bootstrap)].concat()
        }
        Err(problems) => problems,
    }))
}

fn old_configuration(file: &Path) -> Result<Valid, Failure> {
    config::check(&config::secrets::pretend(&configuration_in(file)?)).map_err(|_| {
        let file = file.display();
        Failure::Cannot(format!(
            "cannot compare with {file}, which is not valid: see `tandem validate {file}`"
        ))
    })
}

/// The problems of `text` and, if it can be compared with `old`, the access difference.
fn check_configuration(
    text: &str,
    old: Option<&Valid>,
    review: Review,
) -> (Problems, Option<Vec<String>>) {
    let (valid, problems) = config::examine(&config::secrets::pretend(text));
    let Some(valid) = valid else {
        return (problems, None);
    };
    let (access, mut found) = review(old, &valid);
    if text.contains(config::secrets::HIDDEN) && config::check(text).is_err() {
        found.push(Problem {
            severity: Severity::Warning,
            at: None,
            path: "authority".to_owned(),
            value: None,
            reason:
                "its secrets are hidden, so it can be committed only to the cluster that it came from"
                    .to_owned(),
            next_step: "use `tandem backup` to save a configuration with its secrets".to_owned(),
        });
    }
    (problems.with(found), old.map(|_| access))
}

/// A node.toml is right only together with the configuration that it names.
fn check_together(bootstrap: &Bootstrap) -> Vec<Problem> {
    let Some(file) = &bootstrap.configuration else {
        return Vec::new();
    };
    let problem = |severity, reason: String, next_step: String| Problem {
        severity,
        at: None,
        path: "configuration".to_owned(),
        value: Some(file.display().to_string()),
        reason,
        next_step,
    };
    match configuration_text(file).map(|text| config::examine(&text)) {
        Ok((Some(valid), _)) => bootstrap.check_against(&valid),
        Ok((None, problems)) => {
            let next = format!("see them with `tandem validate {}`", file.display());
            vec![problem(
                Severity::Error,
                format!("it is not valid: {}", counted(problems.errors(), "error")),
                next,
            )]
        }
        // A cluster that has a configuration already does not need the file.
        Err(error) => vec![problem(
            Severity::Warning,
            format!("it cannot be read: {error}"),
            "create the file before the cluster's first start".to_owned(),
        )],
    }
}

/// What people read about a file.
pub(crate) fn people(file: &Path, valid: bool, problems: &Problems) -> String {
    let counts = [
        (problems.errors(), "error"),
        (problems.warnings(), "warning"),
    ];
    let counts: Vec<_> = counts
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, word)| counted(count, word))
        .collect();
    let verdict = if valid { "is valid" } else { "is not valid" };
    let separator = if counts.is_empty() { "" } else { ": " };
    let mut text = format!(
        "{} {verdict}{separator}{}\n",
        file.display(),
        counts.join(", ")
    );
    let shown = problems.listed().iter().take(MOST_SHOWN);
    for (number, problem) in (1..).zip(shown) {
        entry(&mut text, number, problem);
    }
    let all = problems.errors() + problems.warnings();
    if let Some(more) = all.checked_sub(MOST_SHOWN).filter(|more| *more > 0) {
        let _infallible = writeln!(
            text,
            "\n… and {more} more: fix these first, then validate again"
        );
    }
    text
}

/// One problem, as a numbered paragraph.
fn entry(text: &mut String, number: usize, problem: &Problem) {
    let _infallible = write!(text, "\n{number}. {}", severity(problem.severity));
    if let Some(at) = problem.at {
        let _infallible = write!(text, " in line {}, column {}", at.line, at.column);
    }
    let _infallible = write!(text, "\n   path:   {}", problem.path);
    if let Some(value) = &problem.value {
        let _infallible = write!(text, "\n   value:  {value}");
    }
    let _infallible = writeln!(
        text,
        "\n   reason: {}\n   next:   {}",
        problem.reason, problem.next_step
    );
}

/// `1 error`, `2 errors`.
fn counted(count: usize, word: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {word}{plural}")
}

const fn severity(severity: Severity) -> &'static str {
    match severity {
        Severity::Error => "error",
        Severity::Warning => "warning",
    }
}

/// The object that `--json` prints.
#[derive(Serialize)]
pub(crate) struct Report<'a> {
    file: String,
    valid: bool,
    /// How many there are, listed or not.
    errors: usize,
    warnings: usize,
    /// How many of both are not listed.
    unlisted: usize,
    problems: Vec<Entry<'a>>,
    /// The access difference; only with `--against`.
    #[serde(skip_serializing_if = "Option::is_none")]
    access: Option<Vec<String>>,
}

#[derive(Serialize)]
struct Entry<'a> {
    severity: &'static str,
    line: Option<u32>,
    column: Option<u32>,
    path: &'a str,
    value: Option<&'a str>,
    reason: &'a str,
    next_step: &'a str,
}

/// What programs read about a file.
pub(crate) fn json<'a>(file: &Path, valid: bool, problems: &'a Problems) -> Report<'a> {
    let entry = |problem: &'a Problem| Entry {
        severity: severity(problem.severity),
        line: problem.at.map(|at| at.line),
        column: problem.at.map(|at| at.column),
        path: &problem.path,
        value: problem.value.as_deref(),
        reason: &problem.reason,
        next_step: &problem.next_step,
    };
    Report {
        file: file.display().to_string(),
        valid,
        errors: problems.errors(),
        warnings: problems.warnings(),
        unlisted: problems.unlisted(),
        problems: problems.listed().iter().map(entry).collect(),
        access: None,
    }
}
