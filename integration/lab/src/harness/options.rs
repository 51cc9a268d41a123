//! The part of libtest's command line that the harness supports.

use std::num::NonZeroUsize;

use clap::Parser;

/// Runs end-to-end tests, each in its own process and namespaces.
#[derive(Debug, Parser)]
#[expect(clippy::struct_excessive_bools, reason = "libtest's flags")]
pub(super) struct HarnessOptions {
    /// Run the tests whose names contain one of these strings.
    filters: Vec<String>,
    /// Skip the tests whose names contain this string.
    #[arg(long)]
    skip: Vec<String>,
    /// Match whole names.
    #[arg(long)]
    exact: bool,
    /// List the tests instead of running them.
    #[arg(long)]
    pub(super) list: bool,
    /// Run only the slow tests.
    #[arg(long)]
    ignored: bool,
    /// Run the slow tests too.
    #[arg(long)]
    include_ignored: bool,
    /// Print the output of tests that pass.
    #[arg(long, aliases = ["nocapture", "no-capture"])]
    pub(super) show_output: bool,
    /// Maximum number of tests that run at once.
    #[arg(long)]
    pub(super) test_threads: Option<NonZeroUsize>,
    // Cargo and other runners pass these to every test executable.
    #[arg(long = "quiet", short = 'q', aliases = ["report-time", "test"], hide = true, action = clap::ArgAction::Count)]
    _flags: u8,
    #[arg(long = "format", short = 'Z', aliases = ["color", "logfile"], hide = true)]
    _settings: Vec<String>,
}

impl HarnessOptions {
    /// Whether the filters select this test.
    pub(super) fn filters_match_test(&self, name: &str, is_slow: bool) -> bool {
        let matches = |pattern: &String| {
            if self.exact {
                name == pattern
            } else {
                name.contains(pattern.as_str())
            }
        };
        let wanted = self.filters.is_empty() || self.filters.iter().any(matches);
        wanted && (is_slow || !self.ignored) && !self.skip.iter().any(matches)
    }

    /// Whether selected slow tests run; otherwise they are reported as ignored.
    pub(super) const fn should_run_slow_tests(&self) -> bool {
        self.ignored || self.include_ignored
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_options(arguments: &str) -> HarnessOptions {
        HarnessOptions::try_parse_from(["test"].into_iter().chain(arguments.split_whitespace()))
            .unwrap()
    }

    #[test]
    fn filter_selects_by_substring_and_skip_excludes() {
        let options = parse_options("--test-threads 1 link --skip slow --color never -q");
        assert!(options.filters_match_test("a_link_is_cut", false));
        assert!(!options.filters_match_test("a_slow_link", false));
        assert!(!options.filters_match_test("tcp", false));
    }

    #[test]
    fn exact_flag_matches_only_the_whole_name() {
        let options = parse_options("--exact link");
        assert!(options.filters_match_test("link", false));
        assert!(!options.filters_match_test("a_link_is_cut", false));
    }

    #[test]
    fn slow_tests_run_only_on_request() {
        for (arguments, fast, slow) in [
            ("", true, false),
            ("--ignored", false, true),
            ("--include-ignored", true, true),
        ] {
            let options = parse_options(arguments);
            assert_eq!(options.filters_match_test("link", false), fast);
            assert_eq!(
                options.filters_match_test("link", true) && options.should_run_slow_tests(),
                slow
            );
        }
    }
}
