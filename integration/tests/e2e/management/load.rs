//! Alarms that real traffic raises.

use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{Files, Pair, sockets, wait};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;
use serde_json::Value;

use super::monitoring::DETAIL;
use super::{TANDEM, field, rows, shell};

/// Both waiting windows.
const WINDOW_MS: i64 = 5_000;
const THRESHOLDS: &str = "config authority router pair service-area-alarm-threshold-profile";

#[expect(clippy::too_many_lines, reason = "one story on one pair")]
pub(crate) fn real_load_raises_one_alarm_for_both_nodes_and_calm_clears_it(
    sandbox: &Sandbox,
) -> Result<()> {
    // It is not about failover, and both cores will be busy.
    let files = Files {
        advertisement_ms: 1_000,
        ..Files::default()
    };
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, files)?;
    // The thresholds are the defaults, 85 and 70 %.
    let lines = [
        "config authority router pair node a session-setup-scaling false",
        "config authority router pair node b session-setup-scaling false",
        THRESHOLDS,
        "alarm-trigger-waiting-window 5",
        "alarm-clear-waiting-window 5",
        "commit",
    ];
    shell(&pair, active, &lines)?.did("is committed")?;
    let alarms = |side| -> Result<Vec<Value>> {
        let mut alarms = rows(&pair, side, "alarms", "alarms")?;
        alarms.retain(|it| field(it, "/kind") == "session-processing");
        Ok(alarms)
    };

    let acknowledge = || -> Result<()> {
        let id = wait::until("the alarm on both nodes", || {
            let [here, there] = [alarms(active)?, alarms(active.other())?]
                .map(|all| all.iter().map(|it| field(it, "/id")).collect::<Vec<_>>());
            ensure!(here.len() == 1 && here == there, "{here:?}, {there:?}");
            Ok(here.into_iter().next())
        })?;
        shell(&pair, active, &[DETAIL])?.did("alarmTriggered")?;
        shell(
            &pair,
            active.other(),
            &[&format!("request alarms acknowledge {id}")],
        )?
        .did(&id)?;
        Ok(())
    };

    let node = pair.process_id(Member::Node(active))?;
    // One session, so that the other node has no share in the load; and datagrams in many fragments, which cost who forwards more than who sends.
    let server = sockets::udp(&pair.network.server, SERVER.into())?;
    let (socket, is_over) = (
        sockets::udp_to(&pair.network.client, server.local_addr()?)?,
        AtomicBool::new(false),
    );
    std::thread::scope(|scope| {
        scope.spawn(|| {
            // Or the kernel keeps the two on one core, where each wakes the other.
            part_from(node)
                .unwrap_or_else(|error| eprintln!("the load has no core of its own: {error}"));
            while !is_over.load(Ordering::Relaxed) {
                let _or_dropped = socket.send(&[0; 16_000]);
            }
        });
        let raised = after_its_window(&pair, active, "pending-trigger", "triggered")
            .and_then(|()| acknowledge());
        is_over.store(true, Ordering::Relaxed);
        raised
    })?;
    after_its_window(&pair, active, "pending-clear", "normal")?;
    wait::until_true("its history on the other node", || {
        let events = rows(&pair, active.other(), "events alarm", "events")?;
        let ours = events
            .iter()
            .filter(|it| field(it, "/category") == "platform-stat");
        let changes: Vec<_> = ours.map(|it| field(it, "/change")).collect();
        ensure!(changes == ["add", "acknowledge", "clear"], "{changes:?}");
        Ok(alarms(active)?.is_empty())
    })?;
    pair.check_running()
}

/// Gives the session processors of the process `node` the first core; its other threads, and this one, the second.
fn part_from(node: u32) -> Result<()> {
    let allowed = sched_getaffinity(Pid::from_raw(0))?;
    let allowed: Vec<_> = (0..CpuSet::count())
        .filter(|core| allowed.is_set(*core) == Ok(true))
        .collect();
    let tie = |thread, place: usize| -> Result<()> {
        let mut cores = CpuSet::new();
        cores.set(*allowed.get(place).context("there is one core only")?)?;
        Ok(sched_setaffinity(Pid::from_raw(thread), &cores)?)
    };
    for task in std::fs::read_dir(format!("/proc/{node}/task"))?.flatten() {
        let is_processor =
            std::fs::read_to_string(task.path().join("comm"))?.starts_with("SessionProc");
        tie(
            task.file_name().to_string_lossy().parse()?,
            usize::from(!is_processor),
        )?;
    }
    tie(0, 1)
}

/// Waits for the state `next`, which has to come in the second in which the window of the state `pending` ends, by the node's
/// own clock: it is never seen before, and the other one never half a second after.
fn after_its_window(pair: &Pair, side: Side, pending: &str, next: &str) -> Result<()> {
    let (mut looks, mut other_at) = (Vec::<(i64, i64)>::new(), None);
    let came_by = wait::until(next, || {
        // Whoever asks all the time takes the core that is to be busy.
        std::thread::sleep(Duration::from_millis(250));
        let seen = pair.show(side, "processors")?;
        let (state, now) = (
            field(&seen, "/alarm_state"),
            field(&seen, "/unix_ms").parse::<i64>()?,
        );
        if state == pending {
            let left: i64 = field(&seen, "/changes_in_ms").parse()?;
            // A load that wavers begins the window anew.
            looks.retain(|(at, before)| left == 0 || (at + before - now - left).abs() < 500);
            looks.push((now, left));
        } else if state != next {
            (looks, other_at) = (Vec::new(), Some(now));
        }
        ensure!(
            state == next,
            "{state} at {} %",
            field(&seen, "/average_percent")
        );
        Ok(Some(now))
    })?;
    let ((_, longest), (last_at, _)) = looks
        .first()
        .zip(looks.last())
        .context("no window was seen")?;
    // An answer is dated a little after it was made.
    let ends = looks
        .iter()
        .map(|(at, left)| at + left)
        .min()
        .unwrap_or_default();
    let is_whole = *longest <= WINDOW_MS
        && other_at.map_or(*longest > WINDOW_MS / 2, |at| ends - WINDOW_MS > at - 500);
    ensure!(
        is_whole,
        "the window is another one: {looks:?}, and none at {other_at:?}"
    );
    ensure!(
        came_by > ends - 100 && *last_at < ends + 500,
        "{next} was to come at {ends}, and came between {last_at} and {came_by}"
    );
    Ok(())
}

/// A stream of known size, which the fast path repeats where there is one.
pub(crate) fn what_a_session_carries_is_told_of_it_and_of_everybody_with_a_part_in_it(
    sandbox: &Sandbox,
) -> Result<()> {
    /// A hundred packets of 1 250 bytes in a second.
    const BITS: f64 = 1e6;
    const PAUSE: Duration = Duration::from_millis(10);
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let server = sockets::udp(&pair.network.server, SERVER.into())?;
    let [stream, single] =
        [(); 2].map(|()| sockets::udp_to(&pair.network.client, server.local_addr()?));
    let (stream, is_over) = (stream?, AtomicBool::new(false));
    single?.send(b"")?;
    let is_near = |figure: String| {
        figure
            .parse::<f64>()
            .is_ok_and(|it| (it / BITS - 1.0).abs() < 0.05)
    };
    let all_is_told = || {
        for whose in [
            "node bandwidth-udp",
            "by-service bandwidth-transmitted-udp service internet",
            "by-service-route bandwidth service-route internet",
            "by-tenant bandwidth-received tenant lan",
            "by-device-interface bandwidth-received device-interface lan",
            "by-network-interface bandwidth-transmitted network-interface wan",
        ] {
            let stats = rows(
                &pair,
                active,
                &format!("stats aggregate-session {whose}"),
                "stats",
            )?;
            ensure!(
                matches!(&stats[..], [it] if is_near(field(it, "/value"))),
                "{whose}: {stats:?}"
            );
        }
        let top = rows(&pair, active, "sessions top bandwidth", "sessions")?;
        ensure!(
            matches!(&top[..], [it] if is_near(field(it, "/bits_per_second"))),
            "{top:?}"
        );
        Ok(true)
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut due = wait::now();
            while !is_over.load(Ordering::Relaxed) {
                let _or_missed = stream.send(&[0; 1_250 - 28]);
                due += PAUSE;
                std::thread::sleep(due.saturating_sub(wait::now()));
            }
        });
        let told = wait::until_true("a megabit a second", all_is_told);
        is_over.store(true, Ordering::Relaxed);
        told
    })?;
    ensure!(rows(&pair, active.other(), "sessions top bandwidth", "sessions")?.is_empty());
    pair.check_running()
}

#[expect(clippy::too_many_lines, reason = "one story on one pair")]
pub(crate) fn ports_that_run_out_are_alarmed_and_it_is_told_whose_they_are(
    sandbox: &Sandbox,
) -> Result<()> {
    /// Of 64 512, more than 90 %.
    const PORTS: std::ops::Range<u16> = 2_000..62_000;
    const AT_ONCE: usize = 200;
    let files = Files {
        advertisement_ms: 1_000,
        ..Files::default()
    };
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, files)?;
    let lasting = [
        "config authority session-type any",
        "transport udp",
        "exit",
        "initial-timeout 600000",
        "timeout 600000",
        "commit",
    ];
    shell(&pair, active, &lasting)?.did("is committed")?;
    let server = sockets::udp(&pair.network.server, SERVER.into())?;
    let (target, ports) = (server.local_addr()?, PORTS.collect::<Vec<_>>());
    wait::until_true("the alarm", || {
        // What was dropped for haste is sent again; the rest has its session.
        for some in ports.chunks(AT_ONCE) {
            let send = |port: &u16| {
                UdpSocket::bind(("0.0.0.0", *port))?
                    .send_to(b"", target)
                    .map(drop)
            };
            pair.network
                .client
                .run(|| some.iter().try_for_each(send))??;
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(pair.of_sessions(active, "session-count")? > 58_100.0)
    })?;
    let alarms = pair.alarmed(active.other(), "table-full")?;
    ensure!(
        matches!(&alarms[..], [it] if it.contains("source-nat/203.0.113.1") && it.contains("of 64512")),
        "{alarms:?}"
    );
    for whose in [
        "by-service session-count service internet",
        "by-tenant session-count tenant lan",
    ] {
        wait::until_true(whose, || {
            let stats = rows(
                &pair,
                active,
                &format!("stats aggregate-session {whose}"),
                "stats",
            )?;
            Ok(stats
                .iter()
                .any(|it| it.get("value").and_then(Value::as_f64) > Some(58_100.0)))
        })?;
    }
    let preview = |service| {
        shell(
            &pair,
            active,
            &[
                &format!("config authority service {service} scope public"),
                "validate",
            ],
        )
    };
    ensure!(!preview("internet6")?.text.contains("Sessions:"));
    let narrower = [
        "config authority service few address 203.0.113.0/24",
        "config authority service few access-policy lan permission deny",
        "validate",
    ];
    shell(&pair, active, &narrower)?.did("will end, because policy")?;
    let busy = preview("internet")?;
    ensure!(
        ["Sessions: 5", "Sessions: 6"]
            .iter()
            .any(|it| busy.text.contains(it)),
        "{}",
        busy.text
    );
    pair.check_running()
}
