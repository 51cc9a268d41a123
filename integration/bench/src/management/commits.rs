//! Measures how long the CLI takes to validate and commit a large configuration on both nodes.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use runtime::Clock;

use super::max_below_target_case;
use crate::report::BenchCase;
use lab::cluster::{Cluster, Member};
use lab::demo::Deployment;
use lab::demo::testbed::Testbed;
use lab::operator::{CommandClient, CommitOutcome};
use lab::progress::Progress;
use lab::sandbox::Sandbox;
use lab::topology::{PairNetwork, Side, SiteOptions, files};

const COMMIT_ROUNDS: u32 = 10;
const CONFIG_APPLY_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn measure_commit_times(
    lines: u32,
    services: u32,
    sandbox: &Sandbox,
    clock: Clock,
    progress: &Progress,
) -> Result<Vec<BenchCase>> {
    let testbed = start_cluster(sandbox, clock, progress)?;
    let operators = Side::BOTH.map(|side| testbed.cluster.command_client(side));
    let (site, file) = (
        testbed.cluster.command_client(Side::A).running_config()?,
        sandbox.directory().join("large.conf"),
    );
    progress.print_step("validations and commits, at each node in turn");
    let (mut validations, mut commits) = (Vec::new(), Vec::new());
    let since = |started| (clock.now() - started).as_secs_f64() * 1e3;
    for (round, operator) in (0..COMMIT_ROUNDS).zip(operators.iter().cycle()) {
        std::fs::write(&file, large_config(&site.text, lines, round)?)?;
        let started = clock.now();
        operator.validate(&file)?;
        validations.push(since(started));

        let started = clock.now();
        let CommitOutcome::Committed { revision, .. } =
            operator.commit(&file, site.revision + u64::from(round))?
        else {
            bail!("commit {round} was rejected");
        };
        for node in &operators {
            while node.running_config()?.revision < revision {
                ensure!(
                    clock.now() - started < CONFIG_APPLY_TIMEOUT,
                    "a node does not run revision {revision}"
                );
            }
        }
        commits.push(since(started));
    }
    progress.print_step("one-line commits from the shell");
    std::fs::write(&file, large_config(&site.text, services * 5, 0)?)?;
    let edits = time_one_line_commits(&operators, &file, clock)?;
    Ok(vec![
        max_below_target_case(
            &format!("{lines} lines checked by both nodes, worst of {COMMIT_ROUNDS}, ms"),
            &validations,
            300.0,
        ),
        max_below_target_case("committed and applied on both, ms", &commits, 1_000.0),
        max_below_target_case(
            &format!("one line committed among {services} services, ms"),
            &edits,
            500.0,
        ),
    ])
}

/// Extends `site` by `lines` lines of services. Their ports depend on `round`, so that each round changes all of them.
fn large_config(site: &str, lines: u32, round: u32) -> Result<String> {
    let mut text = site.to_owned();
    for service in 0..lines / 5 {
        let [_, _, high, low] = service.to_be_bytes();
        let (of, route) = (
            format!("config authority service s{service}"),
            format!("config authority router pair service-route s{service}"),
        );
        writeln!(
            text,
            "{of} address 10.{high}.{low}.0/24\n{of} transport tcp port-range {}\n{of} access-policy lan permission allow",
            1_000 + round
        )?;
        writeln!(
            text,
            "{route} service-name s{service}\n{route} use-learned-routes true"
        )?;
    }
    Ok(text)
}

fn start_cluster(sandbox: &Sandbox, clock: Clock, progress: &Progress) -> Result<Testbed> {
    progress.print_step("starting the witness and both nodes");
    let options = SiteOptions {
        vrrp_interval_ms: 200,
        ..SiteOptions::default()
    };
    let files = |member: Member, home: &Path| files::member_files(member, home, options);
    let mut cluster = Cluster::create_without_starting(
        PairNetwork::build()?,
        sandbox.current_executable(),
        sandbox.directory(),
        files,
    )?;
    for member in Member::ALL {
        cluster.start(member)?;
    }
    let mut testbed = Testbed {
        cluster,
        clock,
        deployment: Deployment::DualNode,
        takeovers_so_far: 0,
    };
    testbed.wait_until_ready(progress)?;
    Ok(testbed)
}

/// Commits `file`, then times shells that change one line each, from their start until both nodes have applied it.
fn time_one_line_commits(
    operators: &[CommandClient; 2],
    file: &Path,
    clock: Clock,
) -> Result<Vec<f64>> {
    let [first, _] = operators;
    let outcome = first.commit(file, first.running_config()?.revision)?;
    let CommitOutcome::Committed { mut revision, .. } = outcome else {
        bail!("the services were not committed: {outcome:?}")
    };
    let mut times_ms = Vec::new();
    for (round, operator) in (0..COMMIT_ROUNDS).zip(operators.iter().cycle()) {
        let line = format!("config authority service s0 address 198.51.100.{round}/32");
        let started = clock.now();
        operator.run_shell(&[&line, "commit"])?;
        let mut applied = clock.now();
        revision += 1;
        for node in operators {
            // The shell waits for both nodes, unless they are overloaded.
            while node.running_config()?.revision < revision {
                applied = clock.now();
                ensure!(
                    applied - started < CONFIG_APPLY_TIMEOUT,
                    "a node does not run revision {revision}"
                );
            }
        }
        times_ms.push((applied - started).as_secs_f64() * 1e3);
    }
    Ok(times_ms)
}
