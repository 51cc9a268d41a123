//! Selects the number of cases and the seed of property tests.

use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

/// Creates a deterministic property test runner with `count` cases.
pub(crate) fn deterministic_runner(count: u32) -> TestRunner {
    let config = Config {
        cases: count,
        failure_persistence: None,
        ..Config::default()
    };
    TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha))
}
