//! Collects the findings and formats them as text or JSON.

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
    check: &'static str,
    status: Status,
    found: String,
    fix: Option<String>,
}

#[derive(Default)]
pub(super) struct Report(Vec<Finding>);

impl Report {
    pub(super) const fn check(&mut self, name: &'static str) -> Check<'_> {
        Check { report: self, name }
    }

    pub(super) fn passes(&self, strict: bool) -> bool {
        self.count(Status::Error) == 0 && (!strict || self.count(Status::Warning) == 0)
    }

    pub(super) fn json(&self, strict: bool) -> Value {
        let finding = |it: &Finding| json!({ "check": it.check, "status": it.status.name(), "found": it.found, "fix": it.fix });
        json!({
            "pass": self.passes(strict),
            "errors": self.count(Status::Error),
            "warnings": self.count(Status::Warning),
            "findings": self.0.iter().map(finding).collect::<Value>(),
        })
    }

    fn count(&self, status: Status) -> usize {
        self.0.iter().filter(|it| it.status == status).count()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let new_line = format!("\n{:27}", "");
        for finding in &self.0 {
            let found = finding.found.replace('\n', &new_line);
            write!(f, "{:9}{:18}{found}", finding.status.name(), finding.check)?;
            if let Some(fix) = &finding.fix {
                write!(f, "{new_line}fix: {fix}")?;
            }
            writeln!(f)?;
        }
        let [errors, warnings] = [Status::Error, Status::Warning].map(|it| self.count(it));
        write!(f, "\nErrors: {errors}. Warnings: {warnings}.")
    }
}

/// Adds the findings of one check to a report.
pub(super) struct Check<'a> {
    report: &'a mut Report,
    name: &'static str,
}

impl Check<'_> {
    pub(super) fn problem(
        &mut self,
        status: Status,
        found: impl Into<String>,
        fix: impl Into<String>,
    ) {
        self.add(status, found.into(), Some(fix.into()));
    }

    pub(super) fn error(&mut self, found: impl Into<String>, fix: impl Into<String>) {
        self.problem(Status::Error, found, fix);
    }

    pub(super) fn warn(&mut self, found: impl Into<String>, fix: impl Into<String>) {
        self.problem(Status::Warning, found, fix);
    }

    pub(super) fn skip(&mut self, reason: impl Into<String>) {
        self.add(Status::Skipped, reason.into(), None);
    }

    /// Records success, unless the check already has a finding.
    pub(super) fn otherwise_ok(&mut self, found: impl Into<String>) {
        if self.report.0.iter().all(|it| it.check != self.name) {
            self.add(Status::Ok, found.into(), None);
        }
    }

    fn add(&mut self, status: Status, found: String, fix: Option<String>) {
        let finding = Finding {
            check: self.name,
            status,
            found,
            fix,
        };
        if !self.report.0.contains(&finding) {
            self.report.0.push(finding);
        }
    }
}
