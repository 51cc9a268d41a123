//! `tandem validate FILE`: lists all problems in a file, each with its path, value and reason.

use core::fmt::Write as _;
use std::path::Path;
use std::process::ExitCode;

use config::text_file::MAX_BOOTSTRAP_BYTES;
use config::{Bootstrap, Problem, Problems, Severity, Valid};
use serde::Serialize;

use crate::args::ValidateArgs;
use crate::failure::{EXIT_FAILED, Failure};
use crate::regular_file::{configuration_text, read_configuration, read_regular_file};
use crate::show::{CliOutput, CommandResult, print_result};
use crate::view::format_access_changes;

const MAX_SHOWN_PROBLEMS: usize = 100;

/// Result of validating a file.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ValidationResult {
    /// Whether the file has no errors.
    pub valid: bool,
    /// The report to print.
    pub report: CliOutput,
}

/// Callback that checks the files that a node.toml names, other than the configuration. The node binary provides it.
pub type NodeTomlCheckFn = fn(&Bootstrap) -> Vec<Problem>;

/// Callback that analyses the policy of a configuration. It returns the changes in network access since an older one,
/// and the problems.
pub type PolicyReviewFn = fn(Option<&Valid>, &Valid) -> (Vec<String>, Vec<Problem>);

/// Runs `tandem validate FILE`, prints the report and returns the exit status.
pub fn run_validate(
    args: &ValidateArgs,
    inspect: NodeTomlCheckFn,
    review: PolicyReviewFn,
) -> ExitCode {
    let done = validate(args, inspect, review).map(|verdict| CommandResult {
        exit: if verdict.valid { 0 } else { EXIT_FAILED },
        output: verdict.report,
    });
    print_result(done, args.json)
}

/// Validates the file and returns the report.
pub fn validate(
    args: &ValidateArgs,
    inspect: NodeTomlCheckFn,
    review: PolicyReviewFn,
) -> Result<ValidationResult, Failure> {
    let file = &args.file;
    let extension = file.extension();
    let is_bootstrap = extension.is_some_and(|it| it.eq_ignore_ascii_case("toml"));
    let (problems, access) = match &args.against {
        None if is_bootstrap => (check_node_toml(file, inspect)?, None),
        Some(_) if is_bootstrap => {
            let reason = "--against compares two configurations, and a node.toml is not one";
            return Err(Failure::command(reason));
        }
        against => {
            let old = against.as_deref().map(load_old_config).transpose()?;
            check_configuration(&read_configuration(file)?, old.as_ref(), review)
        }
    };
    let valid = problems.error_count() == 0;
    let out = if args.json {
        let report = JsonReport {
            access,
            ..json_report(file, valid, &problems)
        };
        serde_json::to_string(&report)? + "\n"
    } else {
        let access = match access.as_deref() {
            None => String::new(),
            Some([]) => "\nAccess does not change.\n".to_owned(),
            Some(lines) => format!("\n{}", format_access_changes(lines, "")),
        };
        text_report(file, valid, &problems) + &access
    };
    let page = CliOutput::from(out);
    Ok(ValidationResult {
        valid,
        report: page,
    })
}

fn check_node_toml(file: &Path, inspect: NodeTomlCheckFn) -> Result<Problems, Failure> {
    let text = read_regular_file(file, MAX_BOOTSTRAP_BYTES)
        .map_err(|cause| Failure::unreadable(file, cause))?;
    let directory = file.parent().unwrap_or(Path::new(""));
    Ok(Problems::from(match config::bootstrap::read(&text) {
        Ok(bootstrap) => {
            let bootstrap = bootstrap.resolve_paths(directory);
            [
                check_node_toml_against_config(&bootstrap),
                inspect(&bootstrap),
            ]
            .concat()
        }
        Err(problems) => problems,
    }))
}

fn load_old_config(file: &Path) -> Result<Valid, Failure> {
    let text = read_configuration(file)?;
    config::check(&config::secrets::replace_masks_with_dummy_secrets(&text)).map_err(|_| {
        let file = file.display();
        Failure::command(format!(
            "cannot compare with {file}, which is not valid: see `tandem validate {file}`"
        ))
    })
}

/// Validates the configuration `text`. Returns its problems and, if `old` is given, the changes in network access.
fn check_configuration(
    text: &str,
    old: Option<&Valid>,
    review: PolicyReviewFn,
) -> (Problems, Option<Vec<String>>) {
    let (valid, problems) = config::parse_and_validate_with_counts(
        &config::secrets::replace_masks_with_dummy_secrets(text),
    );
    let Some(valid) = valid else {
        return (problems, None);
    };
    let (access, mut found) = review(old, &valid);
    if text.contains(config::secrets::SECRET_MASK) && config::check(text).is_err() {
        found.push(Problem {
            severity: Severity::Warning,
            at: None,
            path: "authority".to_owned(),
            value: None,
            reason:
                "its secrets are hidden, so it can be committed only to the cluster that it came from"
                    .to_owned(),
            suggested_fix: "use `tandem backup` to save a configuration with its secrets".to_owned(),
        });
    }
    (problems.with_problems(found), old.map(|_| access))
}

/// Checks a node.toml against the configuration file that it names.
fn check_node_toml_against_config(bootstrap: &Bootstrap) -> Vec<Problem> {
    let Some(file) = &bootstrap.initial_config_file else {
        return Vec::new();
    };
    let problem = |severity, reason: String, suggested_fix: String| Problem {
        severity,
        at: None,
        path: "configuration".to_owned(),
        value: Some(file.display().to_string()),
        reason,
        suggested_fix,
    };
    match configuration_text(file).map(|text| config::parse_and_validate_with_counts(&text)) {
        Ok((Some(valid), _)) => bootstrap.mismatches_with_config(&valid),
        Ok((None, problems)) => {
            let next = format!("see them with `tandem validate {}`", file.display());
            let errors = pluralize(problems.error_count(), "error");
            let reason = format!("it is not valid: {errors}");
            vec![problem(Severity::Error, reason, next)]
        }
        // A cluster that has a configuration already does not need the file.
        Err(error) => vec![problem(
            Severity::Warning,
            format!("it cannot be read: {error}"),
            "create the file before the cluster's first start".to_owned(),
        )],
    }
}

pub(crate) fn text_report(file: &Path, valid: bool, problems: &Problems) -> String {
    let (errors, warnings) = (problems.error_count(), problems.warning_count());
    let counts = [(errors, "error"), (warnings, "warning")].into_iter();
    let counts = counts.filter(|(count, _)| *count > 0);
    let counts: Vec<_> = counts.map(|(count, word)| pluralize(count, word)).collect();
    let verdict = if valid { "is valid" } else { "is not valid" };
    let separator = if counts.is_empty() { "" } else { ": " };
    let counts = counts.join(", ");
    let mut text = format!("{} {verdict}{separator}{counts}\n", file.display());
    let shown = problems.listed().iter().take(MAX_SHOWN_PROBLEMS);
    for (number, problem) in (1..).zip(shown) {
        write_problem(&mut text, number, problem);
    }
    let more = (errors + warnings).saturating_sub(MAX_SHOWN_PROBLEMS);
    if more > 0 {
        let hint = "fix these first, then validate again";
        let _infallible = writeln!(text, "\n… and {more} more: {hint}");
    }
    text
}

fn write_problem(text: &mut String, number: usize, problem: &Problem) {
    let _infallible = write!(text, "\n{number}. {}", severity_name(problem.severity));
    if let Some(at) = problem.at {
        let _infallible = write!(text, " in line {}, column {}", at.line, at.column);
    }
    let _infallible = write!(text, "\n   path:   {}", problem.path);
    if let Some(value) = &problem.value {
        let _infallible = write!(text, "\n   value:  {value}");
    }
    let (reason, next) = (&problem.reason, &problem.suggested_fix);
    let _infallible = writeln!(text, "\n   reason: {reason}\n   next:   {next}");
}

fn pluralize(count: usize, word: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {word}{plural}")
}

const fn severity_name(severity: Severity) -> &'static str {
    match severity {
        Severity::Error => "error",
        Severity::Warning => "warning",
    }
}

/// The JSON object that `tandem validate --json` prints.
#[derive(Serialize)]
pub(crate) struct JsonReport<'a> {
    file: String,
    valid: bool,
    /// The number of errors, including those not listed in `problems`.
    errors: usize,
    warnings: usize,
    /// The number of errors and warnings omitted from `problems`.
    unlisted: usize,
    problems: Vec<ProblemEntry<'a>>,
    /// The network access that is granted and revoked; only with `--against`.
    #[serde(skip_serializing_if = "Option::is_none")]
    access: Option<Vec<String>>,
}

#[derive(Serialize)]
struct ProblemEntry<'a> {
    severity: &'static str,
    line: Option<u32>,
    column: Option<u32>,
    path: &'a str,
    value: Option<&'a str>,
    reason: &'a str,
    next_step: &'a str,
}

pub(crate) fn json_report<'a>(file: &Path, valid: bool, problems: &'a Problems) -> JsonReport<'a> {
    let entry = |problem: &'a Problem| ProblemEntry {
        severity: severity_name(problem.severity),
        line: problem.at.map(|at| at.line),
        column: problem.at.map(|at| at.column),
        path: &problem.path,
        value: problem.value.as_deref(),
        reason: &problem.reason,
        next_step: &problem.suggested_fix,
    };
    JsonReport {
        file: file.display().to_string(),
        valid,
        errors: problems.error_count(),
        warnings: problems.warning_count(),
        unlisted: problems.omitted_problem_count(),
        problems: problems.listed().iter().map(entry).collect(),
        access: None,
    }
}
