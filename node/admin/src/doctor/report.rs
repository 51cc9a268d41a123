//! Collects the findings of `tandem doctor` and formats them as text or JSON.

use std::fmt;

use serde_json::{Value, json};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Status {
    Ok,
    /// The check does not apply, or could not run.
    Skipped,
    /// The node works, but is slower or less protected than it could be.
    Warning,
    /// The node or a configured feature cannot work.
    Error,
}

impl Status {
    const fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Skipped => "skipped",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }
}

#[derive(PartialEq)]
struct Finding {
    check_name: &'static str,
    status: Status,
    description: String,
    fix: Option<String>,
}

#[derive(Default)]
pub(super) struct Report(Vec<Finding>);

impl Report {
    pub(super) const fn start_check(&mut self, name: &'static str) -> Check<'_> {
        Check { report: self, name }
    }

    pub(super) fn passes(&self, strict: bool) -> bool {
        self.count_findings(Status::Error) == 0
            && (!strict || self.count_findings(Status::Warning) == 0)
    }

    pub(super) fn to_json(&self, strict: bool) -> Value {
        let finding = |it: &Finding| json!({ "check": it.check_name, "status": it.status.name(), "found": it.description, "fix": it.fix });
        json!({
            "pass": self.passes(strict),
            "errors": self.count_findings(Status::Error),
            "warnings": self.count_findings(Status::Warning),
            "findings": self.0.iter().map(finding).collect::<Value>(),
        })
    }

    fn count_findings(&self, status: Status) -> usize {
        self.0.iter().filter(|it| it.status == status).count()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let new_line = format!("\n{:27}", "");
        for finding in &self.0 {
            let found = finding.description.replace('\n', &new_line);
            let (status, name) = (finding.status.name(), finding.check_name);
            write!(f, "{status:9}{name:18}{found}")?;
            if let Some(fix) = &finding.fix {
                write!(f, "{new_line}fix: {fix}")?;
            }
            writeln!(f)?;
        }
        let [errors, warnings] = [Status::Error, Status::Warning].map(|it| self.count_findings(it));
        write!(f, "\nErrors: {errors}. Warnings: {warnings}.")
    }
}

/// Adds the findings of one named `tandem doctor` check to the report.
pub(super) struct Check<'a> {
    report: &'a mut Report,
    name: &'static str,
}

impl Check<'_> {
    pub(super) fn add_problem(
        &mut self,
        status: Status,
        found: impl Into<String>,
        fix: impl Into<String>,
    ) {
        self.add_finding(status, found.into(), Some(fix.into()));
    }

    pub(super) fn error(&mut self, found: impl Into<String>, fix: impl Into<String>) {
        self.add_problem(Status::Error, found, fix);
    }

    pub(super) fn warn(&mut self, found: impl Into<String>, fix: impl Into<String>) {
        self.add_problem(Status::Warning, found, fix);
    }

    pub(super) fn skip(&mut self, reason: impl Into<String>) {
        self.add_finding(Status::Skipped, reason.into(), None);
    }

    /// Records success, unless the check already has a finding.
    pub(super) fn ok_if_no_finding(&mut self, found: impl Into<String>) {
        if self.report.0.iter().all(|it| it.check_name != self.name) {
            self.add_finding(Status::Ok, found.into(), None);
        }
    }

    fn add_finding(&mut self, status: Status, description: String, fix: Option<String>) {
        let finding = Finding {
            check_name: self.name,
            status,
            description,
            fix,
        };
        if !self.report.0.contains(&finding) {
            self.report.0.push(finding);
        }
    }
}
