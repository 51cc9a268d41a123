//! Configurations at the documented limits, and beyond the memory that a node may use for one.

use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::Pair;
use integration::reply::string_field;
use integration::sockets::connect_client_to_server;
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use runtime::Clock;

use crate::TANDEM_BINARY;

pub(crate) const CASES: &[Case] = &[
    case!(candidate_that_exhausts_its_review_is_refused).mark_as_slow(),
    case!(trunk_with_all_vlans_stays_protected)
        .mark_as_slow()
        .run_alone(),
    case!(each_limit_fits_in_a_gibibyte)
        .mark_as_slow()
        .run_alone()
        .with_timeout(Duration::from_mins(20)),
    case!(each_pair_of_limits_fits_in_a_gibibyte)
        .mark_as_slow()
        .run_alone()
        .with_timeout(Duration::from_mins(90)),
];

const EXTREMES: &str = include_str!("large_configs/extremes.txt");
const ONE_MORE_RULE: &str =
    "config authority firewall rule 5\ndestination-port 23\naction drop\nexit\n";
const SPARE_BYTES: u64 = 1 << 30;

/// The name and the text of each part of [`EXTREMES`].
fn extremes() -> Vec<(&'static str, &'static str)> {
    let parts = EXTREMES.split("\n= ").skip(1);
    parts.filter_map(|it| it.split_once('\n')).collect()
}

fn fill_placeholders(lines: &str, index: u32, number: u32) -> String {
    let key = [number.to_le_bytes(); 8].concat();
    let [.., high, low] = index.to_be_bytes();
    let values = [
        ("{i}", index.to_string()),
        ("{n}", number.to_string()),
        ("{few}", (2 + index % 90).to_string()),
        ("{client}", format!("192.0.2.{}", 20 + index % 70)),
        (
            "{server}",
            Ipv4Addr::from_bits(0xc613_0000 + 2 * index % 0x1_0000).to_string(),
        ),
        (
            "{server6}",
            format!(
                "2001:db8:{}::{:x}",
                100 + index / 30_000,
                2 * (index % 30_000) + 1
            ),
        ),
        ("{port}", (1_000 + 2 * index).to_string()),
        (
            "{subnet}",
            Ipv4Addr::from_bits(0xc612_0401 + 8 * index).to_string(),
        ),
        ("{user}", format!("{}.{low}", 64 + u16::from(high))),
        ("{lease}", format!("198.18.{}.{low}", 193 + u16::from(high))),
        (
            "{own}",
            Ipv4Addr::from_bits(0xc612_8801 + 8 * index).to_string(),
        ),
        ("{other-mac}", format!("02:02:00:00:{high:02x}:{low:02x}")),
        ("{mac}", format!("02:01:00:00:{high:02x}:{low:02x}")),
        ("{key}", data_encoding::BASE64.encode(&key)),
    ];
    let text = values
        .iter()
        .fold(lines.to_owned(), |text, it| text.replace(it.0, &it.1));
    if text.contains("NODE") {
        return ["a", "b"].map(|it| text.replace("NODE", it)).concat();
    }
    text
}

/// The settings of `parts`, which share the limits equally.
fn expand(parts: &[(&str, &str)]) -> Result<String> {
    let (mut text, mut number) = ("config authority\n".to_owned(), 10);
    for block in parts.iter().flat_map(|it| it.1.split("* ").skip(1)) {
        let (count, lines) = block.split_once('\n').context("a block has no lines")?;
        let count = match count.strip_suffix(" always") {
            Some(count) => count.parse()?,
            None => count.parse::<u32>()?.div_ceil(parts.len().try_into()?),
        };
        for index in 2..2 + count {
            number += 1;
            text += &fill_placeholders(lines, index, number);
        }
    }
    Ok(text + "exit\n")
}

/// Starts a pair whose nodes may allocate [`SPARE_BYTES`] more. Returns its active side and its configuration.
fn start_limited_pair(sandbox: &Sandbox, program: &str) -> Result<(Pair, Side, String)> {
    let (pair, active) = Pair::start_with_settings(sandbox, program, "")?;
    for side in [active, active.other()] {
        let pid = pair.process_id(Member::Node(side))?;
        let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
        let used = status
            .lines()
            .find_map(|it| it.strip_prefix("VmData:")?.strip_suffix("kB"));
        let limit = used.context("no VmData")?.trim().parse::<u64>()? * 1_024 + SPARE_BYTES;
        let arguments = [format!("--pid={pid}"), format!("--data={limit}")];
        ensure!(Command::new("prlimit").args(arguments).status()?.success());
    }
    let base = string_field(&pair.show(active, "config")?, "text");
    Ok((pair, active, base))
}

/// Lowers the memory limit of each review that the node `pid` runs at present.
fn limit_reviews(pid: u32) -> Result<()> {
    let arguments = ["-P", &pid.to_string(), "-f", "review-candidate"];
    let found = Command::new("pgrep").args(arguments).output()?;
    for child in String::from_utf8(found.stdout)?.lines() {
        // The child may have ended.
        Command::new("prlimit")
            .args(["--pid", child, "--data=16000000"])
            .output()?;
    }
    Ok(())
}

fn candidate_that_exhausts_its_review_is_refused(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active, base) = start_limited_pair(sandbox, TANDEM_BINARY)?;
    let part = extremes().into_iter().find(|it| it.0 == "service-entries");
    let text = base + &expand(part.as_slice())?;
    let pid = pair.process_id(Member::Node(active))?;
    let is_done = AtomicBool::new(false);
    let refused = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Relaxed) && limit_reviews(pid).is_ok() {
                std::thread::sleep(Duration::from_millis(10));
            }
        });
        let refused = pair.commit(active, &text);
        is_done.store(true, Relaxed);
        refused
    });
    refused?.expect_exit(1, &["more than 900 MiB"])?;
    pair.check_running()?;
    connect_client_to_server(&pair.network, SERVER.into()).map(drop)
}

fn trunk_with_all_vlans_stays_protected(sandbox: &Sandbox) -> Result<()> {
    let Ok(program) = std::env::var("TANDEM_PROGRAM") else {
        println!("skipped: a trunk with 4,090 VLANs (needs an optimised TANDEM_PROGRAM)");
        return Ok(());
    };
    let (mut pair, active, base) = start_limited_pair(sandbox, &program)?;
    let part = extremes().into_iter().find(|it| it.0 == "vlans");
    let vlans = expand(part.as_slice())?.replace("dns-forwarder true\n", "");
    pair.commit(active, &(base + &vlans))?.expect_exit(0, &[])?;
    pair.expect_no_failover(active, Duration::from_secs(30))?;
    pair.wait_for_ha_verdict(active, "protected").map(drop)
}

/// Validates each of `combinations`. With an optimised `TANDEM_PROGRAM`, also commits it, edits it and takes it back.
fn check_combinations(sandbox: &Sandbox, combinations: Vec<Vec<(&str, &str)>>) -> Result<()> {
    let optimised = std::env::var("TANDEM_PROGRAM").ok();
    if optimised.is_none() {
        println!(
            "skipped: commits of the largest configurations (need an optimised TANDEM_PROGRAM)"
        );
    }
    let program = optimised.as_deref().unwrap_or(TANDEM_BINARY);
    let (mut pair, active, base) = start_limited_pair(sandbox, program)?;
    let (file, clock) = (pair.directory().join("large.conf"), Clock::start());
    for parts in combinations {
        let names: Vec<_> = parts.iter().map(|it| it.0).collect();
        let (text, start) = ([base.as_str(), &expand(&parts)?].concat(), clock.now());
        std::fs::write(&file, &text)?;
        let mut validate = Command::new("prlimit");
        validate.args([&format!("--data={SPARE_BYTES}"), program, "validate"]);
        let output = validate.arg(&file).output()?;
        let said =
            String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{names:?}: {said:.2000}");
        let validated = clock.now() - start;
        // The review of an edit holds two large configurations.
        let edited = (parts.len() == 1).then(|| text.clone() + ONE_MORE_RULE);
        let texts = [Some(&text), edited.as_ref(), Some(&base)].into_iter();
        for text in texts.flatten().filter(|_| optimised.is_some()) {
            let committed = pair.commit(active, text)?.expect_exit(0, &[]);
            committed.with_context(|| format!("{names:?}"))?;
            pair.check_running()?;
        }
        println!(
            "{names:?}: validated after {validated:.1?}, done after {:.1?}",
            clock.now() - start
        );
    }
    connect_client_to_server(&pair.network, SERVER.into()).map(drop)
}

fn each_limit_fits_in_a_gibibyte(sandbox: &Sandbox) -> Result<()> {
    check_combinations(sandbox, extremes().into_iter().map(|it| vec![it]).collect())
}

fn each_pair_of_limits_fits_in_a_gibibyte(sandbox: &Sandbox) -> Result<()> {
    let (mut rest, mut pairs) = (extremes(), Vec::new());
    while let Some(last) = rest.pop() {
        pairs.extend(rest.iter().map(|it| vec![*it, last]));
    }
    check_combinations(sandbox, pairs)
}
