//! A valid baseline configuration that tests edit line by line, and assertions on the resulting problems.

use config::{Candidate, Problem, Valid, parse};

/// A valid configuration of two nodes with two shared interfaces. `R` abbreviates the router's path, `A` and `B` those
/// of its nodes.
const BASELINE_CONFIG: &str = "
authority name example
authority tenant lan name lan
authority service internet address 0.0.0.0/0
authority service internet access-policy lan permission allow
R redundancy-group pair member a lan node a
R redundancy-group pair member a wan node a
R redundancy-group pair member b lan node b
R redundancy-group pair member b wan node b
R service-route internet service-name internet
R service-route internet use-learned-routes true
A device-interface lan interface-name lan0
A device-interface lan vrrp enabled true
A device-interface lan vrrp vrid 10
A device-interface lan network-interface lan global-id 1
A device-interface lan network-interface lan tenant lan
A device-interface lan network-interface lan address 192.0.2.1 prefix-length 24
A device-interface lan network-interface lan address 192.0.2.1 utility-ip-address 192.0.2.2
A device-interface wan interface-name wan0
A device-interface wan vrrp enabled true
A device-interface wan vrrp vrid 20
A device-interface wan network-interface wan global-id 2
A device-interface wan network-interface wan source-nat true
A device-interface wan network-interface wan address 203.0.113.1 prefix-length 24
A device-interface wan network-interface wan address 203.0.113.1 utility-ip-address 203.0.113.2
B device-interface lan interface-name lan0
B device-interface lan vrrp enabled true
B device-interface lan vrrp vrid 10
B device-interface lan network-interface lan global-id 1
B device-interface lan network-interface lan tenant lan
B device-interface lan network-interface lan address 192.0.2.1 prefix-length 24
B device-interface lan network-interface lan address 192.0.2.1 utility-ip-address 192.0.2.3
B device-interface wan interface-name wan0
B device-interface wan vrrp enabled true
B device-interface wan vrrp vrid 20
B device-interface wan network-interface wan global-id 2
B device-interface wan network-interface wan source-nat true
B device-interface wan network-interface wan address 203.0.113.1 prefix-length 24
B device-interface wan network-interface wan address 203.0.113.1 utility-ip-address 203.0.113.3
";

/// A test configuration, stored as one line per setting, each with its full path.
pub(crate) struct TestConfig(Vec<String>);

impl TestConfig {
    pub(crate) fn baseline() -> Self {
        Self(
            BASELINE_CONFIG
                .lines()
                .filter(|line| !line.is_empty())
                .map(str::to_owned)
                .collect(),
        )
    }

    /// Removes every line that begins with `start`. Panics if there is none.
    pub(crate) fn without_lines_starting(mut self, start: &str) -> Self {
        let before = self.0.len();
        self.0.retain(|line| !line.starts_with(start));
        assert!(self.0.len() < before, "no line starts with {start:?}");
        self
    }

    pub(crate) fn with_line(mut self, line: &str) -> Self {
        self.0.push(line.to_owned());
        self
    }

    /// Adds `line` to the configuration of both nodes.
    pub(crate) fn with_line_on_both_nodes(self, line: &str) -> Self {
        self.with_line(&format!("A {line}"))
            .with_line(&format!("B {line}"))
    }

    /// Replaces the lines that begin with `start` by `line`.
    pub(crate) fn with_lines_replaced(self, start: &str, line: &str) -> Self {
        self.without_lines_starting(start).with_line(line)
    }

    pub(crate) fn validate(&self) -> Result<Valid, Vec<Problem>> {
        self.candidate().validate()
    }

    pub(crate) fn candidate(&self) -> Candidate {
        let mut text = String::new();
        for line in &self.0 {
            let (first, rest) = line.split_once(' ').unwrap();
            let start = match first {
                "R" => "authority router pair",
                "A" => "authority router pair node a",
                "B" => "authority router pair node b",
                other => other,
            };
            text.extend(["config ", start, " ", rest, "\n"]);
        }
        parse(&text).unwrap()
    }

    /// Asserts that validation gives exactly the `expected` errors, each a path and part of its reason. A path with a
    /// leading space is relative to `authority router pair`.
    pub(crate) fn assert_errors(&self, expected: &[(&str, &str)]) {
        assert_exact_errors(&self.validate().unwrap_err(), expected);
    }

    /// Asserts that the site is valid and has exactly the `expected` warnings.
    pub(crate) fn assert_warnings(&self, expected: &[(&str, &str)]) {
        assert_problems(self.validate().unwrap().warnings(), expected);
    }

    pub(crate) fn assert_valid(&self) -> Valid {
        let valid = self.validate().unwrap();
        assert_eq!(valid.warnings(), []);
        valid
    }
}

/// Asserts that `found` has exactly the `expected` errors, ignoring warnings.
pub(crate) fn assert_exact_errors(found: &[Problem], expected: &[(&str, &str)]) {
    let errors: Vec<_> = found
        .iter()
        .filter(|problem| problem.is_error())
        .cloned()
        .collect();
    assert_problems(&errors, expected);
}

fn assert_problems(found: &[Problem], expected: &[(&str, &str)]) {
    let all: Vec<_> = found.iter().map(Problem::to_string).collect();
    let mut found: Vec<_> = found.to_vec();
    for (path, reason) in expected {
        let path = expand_router_relative_path(path);
        let index = found
            .iter()
            .position(|problem| problem.path == path && problem.reason.contains(reason));
        let index =
            index.unwrap_or_else(|| panic!("not found: {path}: {reason}; there are: {all:#?}"));
        found.remove(index);
    }
    assert!(found.is_empty(), "more than expected: {all:#?}");
}

/// Prefixes `path` with `authority router pair` if it starts with a space.
pub(crate) fn expand_router_relative_path(path: &str) -> String {
    match path.strip_prefix(' ') {
        Some(rest) => format!("authority router pair {rest}"),
        None => path.to_owned(),
    }
}
