//! Configuration errors and warnings, each with a position, a reason and a suggested fix.

use core::fmt;

use crate::text::excerpt;

/// A position in the configuration text. Line and column count from 1.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Position {
    /// The line number, counted from 1.
    pub line: u32,
    /// The column in characters, counted from 1.
    pub column: u32,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.line, self.column)
    }
}

/// Whether a problem causes the configuration to be rejected.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Severity {
    /// The configuration is rejected.
    Error,
    /// The configuration is accepted, but probably contains a mistake.
    Warning,
}

/// A configuration error or warning, with its location, the offending value, the reason and a suggested fix.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Problem {
    /// Whether this is an error or a warning.
    pub severity: Severity,
    /// The position in the file; `None` if the problem is a missing item.
    pub at: Option<Position>,
    /// The configuration path, such as `authority router pair node a`.
    pub path: String,
    /// The offending value.
    pub value: Option<String>,
    /// Why the value is wrong.
    pub reason: String,
    /// The suggested fix.
    pub suggested_fix: String,
}

/// Formats a problem as `12:9: error: authority name 'x y': reason; next step`.
impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(at) = self.at {
            write!(f, "{at}: ")?;
        }
        let severity = match self.severity {
            Severity::Error => "error",
            Severity::Warning => "warning",
        };
        write!(f, "{severity}: {}", self.path)?;
        if let Some(value) = &self.value {
            write!(f, " '{value}'")?;
        }
        write!(f, ": {}; {}", self.reason, self.suggested_fix)
    }
}

/// The errors and warnings of a configuration. The first ones are listed; the rest are only counted.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Problems {
    listed: Vec<Problem>,
    errors: usize,
    warnings: usize,
}

impl Problems {
    /// Maximum number of listed problems. If there are more, errors take precedence over warnings.
    pub const MAX_LISTED: usize = 1_000;

    /// Creates the problem list from `first`, which must have errors before warnings. The counts `errors` and
    /// `warnings` include problems that are not in `first`.
    pub(crate) fn new(mut first: Vec<Problem>, errors: usize, warnings: usize) -> Self {
        first.truncate(Self::MAX_LISTED);
        first.sort_by_key(|problem| problem.at);
        Self {
            listed: first,
            errors,
            warnings,
        }
    }

    /// Adds `more` errors and warnings, which a later check has found.
    #[must_use]
    pub fn with_problems(mut self, more: Vec<Problem>) -> Self {
        let errors = more.iter().filter(|problem| problem.is_error()).count();
        let warnings = more.len() - errors;
        self.listed.extend(more);
        self.listed.sort_by_key(|problem| !problem.is_error());
        Self::new(self.listed, self.errors + errors, self.warnings + warnings)
    }

    /// The listed problems in file order; problems without a position come first.
    pub fn listed(&self) -> &[Problem] {
        &self.listed
    }

    /// Returns the listed problems by value, in file order.
    pub fn into_listed(self) -> Vec<Problem> {
        self.listed
    }

    /// How many errors there are, listed or not.
    pub const fn error_count(&self) -> usize {
        self.errors
    }

    /// How many warnings there are, listed or not.
    pub const fn warning_count(&self) -> usize {
        self.warnings
    }

    /// How many errors and warnings are counted but not listed.
    pub const fn omitted_problem_count(&self) -> usize {
        (self.errors + self.warnings).saturating_sub(self.listed.len())
    }
}

/// Builds the list and the counts from a complete set of problems.
impl From<Vec<Problem>> for Problems {
    fn from(all: Vec<Problem>) -> Self {
        Self::new(Vec::new(), 0, 0).with_problems(all)
    }
}

impl Problem {
    pub(crate) fn error(
        at: Option<Position>,
        path: impl Into<String>,
        reason: impl Into<String>,
        next_step: impl Into<String>,
    ) -> Self {
        Self {
            severity: Severity::Error,
            at,
            path: path.into(),
            value: None,
            reason: reason.into(),
            suggested_fix: next_step.into(),
        }
    }

    /// Sets the offending value, truncated if it is too long to quote.
    pub(crate) fn with_value(mut self, value: &str) -> Self {
        self.value = Some(excerpt(&crate::secrets::mask_if_url(value)).into_owned());
        self
    }

    /// Whether the problem causes the configuration to be rejected.
    pub fn is_error(&self) -> bool {
        self.severity == Severity::Error
    }
}
