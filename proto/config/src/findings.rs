//! Collects validation problems up to a limit. Further ones are counted but not formatted.

use std::collections::HashMap;

use types::ClusterVersion;

use crate::candidate::Block;
use crate::problem::{Problem, Problems, Severity};

#[derive(Debug, Default)]
pub(crate) struct Findings {
    errors: BoundedProblems,
    warnings: BoundedProblems,
    is_lenient: bool,
    copies: DuplicateFilter,
    /// The configuration path of the newest feature in use, and the cluster version that it needs. Only validation
    /// rules set this, for requirements that the `min_cluster_version` of a schema item cannot express.
    required_version: Option<(String, ClusterVersion)>,
}

#[derive(Debug, Default)]
struct BoundedProblems {
    listed: Vec<Problem>,
    total: usize,
}

impl BoundedProblems {
    fn push(&mut self, copies: &mut DuplicateFilter, problem: impl FnOnce() -> Problem) {
        if self.listed.len() < Problems::MAX_LISTED {
            let problem = problem();
            // Blocks that are derived from a tunnel have its path, and repeat its problems exactly.
            if copies.is_duplicate(&problem)
                || copies.has_shared_path(&problem) && self.listed.contains(&problem)
            {
                return;
            }
            self.listed.push(problem);
        }
        self.total += 1;
    }
}

/// Detects a problem that was found both in a configuration block and in a block derived from it, so that it is
/// reported once.
#[derive(Debug, Default)]
struct DuplicateFilter {
    /// Maps the path of each derived block to the path of its original block.
    originals: HashMap<String, String>,
    /// The path at which each problem was first reported. The key is the problem's path in the original block, its
    /// offending value, and whether it is an error.
    reported: HashMap<(String, Option<String>, bool), String>,
    /// The paths that several blocks have.
    shared_paths: Vec<String>,
}

impl DuplicateFilter {
    fn has_shared_path(&self, problem: &Problem) -> bool {
        self.shared_paths
            .iter()
            .any(|it| problem.path.starts_with(it))
    }

    fn is_duplicate(&mut self, problem: &Problem) -> bool {
        let path = &problem.path;
        let spaces = path.match_indices(' ').map(|(end, _)| end);
        let mut ends = spaces.chain([path.len()]);
        let original = ends.find_map(|end| {
            let (copy, rest) = path.split_at(end);
            Some(format!("{}{rest}", self.originals.get(copy)?))
        });
        let original = original.unwrap_or_else(|| path.clone());
        let key = (original, problem.value.clone(), problem.is_error());
        self.reported.entry(key).or_insert_with(|| path.clone()) != path
    }
}

impl Findings {
    /// Records that `copy` was derived from `original`, so that a problem of both is reported once.
    pub(crate) fn record_block_copy(&mut self, original: &Block, copy: &Block) {
        self.copies
            .originals
            .insert(copy.path.clone(), original.path.clone());
    }

    /// Records that derived blocks have the path of `original`, so that a problem of all is reported once.
    pub(crate) fn record_shared_path(&mut self, original: &Block) {
        self.copies.shared_paths.push(original.path.clone());
    }

    /// Records that builds older than `version` refuse `block` because of `feature`, although they know its keywords.
    pub(crate) fn require_cluster_version(
        &mut self,
        version: ClusterVersion,
        block: &Block,
        feature: &str,
    ) {
        let known = self.required_version.as_ref();
        if known.is_none_or(|(_, known)| *known < version) {
            self.required_version = Some((format!("{} ({feature})", block.path), version));
        }
    }

    pub(crate) fn into_min_cluster_version(self) -> Option<(String, ClusterVersion)> {
        self.required_version
    }

    /// Creates a collector that records errors as warnings.
    pub(crate) fn with_errors_as_warnings() -> Self {
        Self {
            is_lenient: true,
            ..Self::default()
        }
    }

    pub(crate) fn error(&mut self, problem: Problem) {
        self.add_error_with(|| problem);
    }

    /// Records an error that is built only if it will be listed, for messages that are expensive, such as spelling
    /// suggestions.
    pub(crate) fn add_error_with(&mut self, problem: impl FnOnce() -> Problem) {
        if self.is_lenient {
            self.add_warning(problem());
        } else {
            self.errors.push(&mut self.copies, problem);
        }
    }

    pub(crate) fn add_warning(&mut self, problem: Problem) {
        self.warnings.push(&mut self.copies, || Problem {
            severity: Severity::Warning,
            ..problem
        });
    }

    pub(crate) const fn has_error(&self) -> bool {
        self.errors.total > 0
    }

    pub(crate) fn finish(self) -> Problems {
        let (errors, warnings) = (self.errors.total, self.warnings.total);
        let first = self.errors.listed.into_iter().chain(self.warnings.listed);
        Problems::new(first.collect(), errors, warnings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_beyond_the_limit_are_counted_but_not_built() {
        let mut findings = Findings::default();
        let mut made = 0;
        for _ in 0..Problems::MAX_LISTED + 7 {
            findings.add_error_with(|| {
                made += 1;
                sample_problem()
            });
        }
        findings.add_warning(sample_problem());
        let problems = findings.finish();
        assert_eq!(made, Problems::MAX_LISTED);
        assert_eq!(
            (
                problems.error_count(),
                problems.warning_count(),
                problems.omitted_problem_count()
            ),
            (Problems::MAX_LISTED + 7, 1, 8)
        );
        // Errors take precedence over warnings when not all can be listed.
        assert!(problems.listed().iter().all(Problem::is_error));
    }

    fn sample_problem() -> Problem {
        Problem {
            severity: Severity::Error,
            at: None,
            path: "authority".to_owned(),
            value: None,
            reason: String::new(),
            suggested_fix: String::new(),
        }
    }
}
