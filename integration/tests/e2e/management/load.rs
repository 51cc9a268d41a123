//! Tests of the alarms and metrics that real traffic produces.

use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, sockets, wait};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;
use serde_json::Value;

use super::monitoring::SHOW_UTILIZATION_DETAIL;
use super::{run_shell, show_rows, text_at_pointer};
use crate::router;

/// The length of both the alarm's trigger window and its clear window.
const ALARM_RAISE_AND_CLEAR_DELAY_MS: i64 = 5_000;
const ALARM_THRESHOLD_CONFIG_PATH: &str =
    "config authority router pair service-area-alarm-threshold-profile";

#[expect(clippy::too_many_lines, reason = "one scenario on one pair")]
pub(crate) fn cpu_load_raises_an_alarm_on_both_nodes_that_clears_when_idle(
    sandbox: &Sandbox,
) -> Result<()> {
    // Advertise slowly: both cores will be busy, and this test is not about failover.
    let (mut pair, active) = Pair::launch(sandbox, router().vrrp_interval_ms(1_000))?;
    // The thresholds are the defaults, 85 and 70 %.
    let lines = [
        "config authority router pair node a session-setup-scaling false",
        "config authority router pair node b session-setup-scaling false",
        ALARM_THRESHOLD_CONFIG_PATH,
        "alarm-trigger-waiting-window 5",
        "alarm-clear-waiting-window 5",
        "commit",
    ];
    run_shell(&pair, active, &lines)?.expect_success("is committed")?;
    let alarms = |side| -> Result<Vec<Value>> {
        let mut alarms = show_rows(&pair, side, "alarms", "alarms")?;
        alarms.retain(|it| text_at_pointer(it, "/kind") == "session-processing");
        Ok(alarms)
    };

    let acknowledge = || -> Result<()> {
        let id = wait::until("the alarm on both nodes", || {
            let [here, there] = [alarms(active)?, alarms(active.other())?].map(|all| {
                all.iter()
                    .map(|it| text_at_pointer(it, "/id"))
                    .collect::<Vec<_>>()
            });
            ensure!(here.len() == 1 && here == there, "{here:?}, {there:?}");
            Ok(here.into_iter().next())
        })?;
        run_shell(&pair, active, &[SHOW_UTILIZATION_DETAIL])?.expect_success("alarmTriggered")?;
        run_shell(
            &pair,
            active.other(),
            &[&format!("request alarms acknowledge {id}")],
        )?
        .expect_success(&id)?;
        Ok(())
    };

    let node = pair.process_id(Member::Node(active))?;
    // Use one session, so that the standby has no load, and heavily fragmented datagrams, which cost the router more
    // than the sender.
    let server = sockets::bind_udp(&pair.network.server, SERVER.into())?;
    let (socket, is_over) = (
        sockets::connect_udp(&pair.network.client, server.local_addr()?)?,
        AtomicBool::new(false),
    );
    std::thread::scope(|scope| {
        scope.spawn(|| {
            // Otherwise the kernel keeps the sender and the session processor on one core, where each wakes the other.
            isolate_session_processor_core(node)
                .unwrap_or_else(|error| eprintln!("the load has no core of its own: {error}"));
            while !is_over.load(Ordering::Relaxed) {
                let _or_dropped = socket.send(&[0; 16_000]);
            }
        });
        let raised = expect_delayed_alarm_transition(&pair, active, "pending-trigger", "triggered")
            .and_then(|()| acknowledge());
        is_over.store(true, Ordering::Relaxed);
        raised
    })?;
    expect_delayed_alarm_transition(&pair, active, "pending-clear", "normal")?;
    wait::until_true("its history on the other node", || {
        let events = show_rows(&pair, active.other(), "events alarm", "events")?;
        let ours = events
            .iter()
            .filter(|it| text_at_pointer(it, "/category") == "platform-stat");
        let changes: Vec<_> = ours.map(|it| text_at_pointer(it, "/change")).collect();
        ensure!(changes == ["add", "acknowledge", "clear"], "{changes:?}");
        Ok(alarms(active)?.is_empty())
    })?;
    pair.check_running()
}

/// Pins the session processors of the process `node` to the first core, and its other threads and the calling thread to
/// the second.
fn isolate_session_processor_core(node: u32) -> Result<()> {
    let allowed = sched_getaffinity(Pid::from_raw(0))?;
    let allowed: Vec<_> = (0..CpuSet::count())
        .filter(|core| allowed.is_set(*core) == Ok(true))
        .collect();
    let pin = |thread, index: usize| -> Result<()> {
        let mut cores = CpuSet::new();
        cores.set(*allowed.get(index).context("there is one core only")?)?;
        Ok(sched_setaffinity(Pid::from_raw(thread), &cores)?)
    };
    for task in std::fs::read_dir(format!("/proc/{node}/task"))?.flatten() {
        let is_processor =
            std::fs::read_to_string(task.path().join("comm"))?.starts_with("SessionProc");
        pin(
            task.file_name().to_string_lossy().parse()?,
            usize::from(!is_processor),
        )?;
    }
    pin(0, 1)
}

/// Waits for the alarm state `next`, and checks by the node's clock that it follows `pending` when the waiting window
/// ends: not earlier, and at most half a second later.
fn expect_delayed_alarm_transition(
    pair: &Pair,
    side: Side,
    pending: &str,
    next: &str,
) -> Result<()> {
    let (mut samples, mut other_at) = (Vec::<(i64, i64)>::new(), None);
    let came_by = wait::until(next, || {
        // Poll slowly, so that polling does not take CPU time from the load.
        std::thread::sleep(Duration::from_millis(250));
        let seen = pair.show(side, "processors")?;
        let (state, now) = (
            text_at_pointer(&seen, "/alarm_state"),
            text_at_pointer(&seen, "/unix_ms").parse::<i64>()?,
        );
        if state == pending {
            let left: i64 = text_at_pointer(&seen, "/changes_in_ms").parse()?;
            // A fluctuating load restarts the window.
            samples.retain(|(at, before)| left == 0 || (at + before - now - left).abs() < 500);
            samples.push((now, left));
        } else if state != next {
            (samples, other_at) = (Vec::new(), Some(now));
        }
        ensure!(
            state == next,
            "{state} at {} %",
            text_at_pointer(&seen, "/average_percent")
        );
        Ok(Some(now))
    })?;
    let ((_, longest), (last_at, _)) = samples
        .first()
        .zip(samples.last())
        .context("no window was seen")?;
    // A reply's timestamp is slightly later than its data.
    let ends = samples
        .iter()
        .map(|(at, left)| at + left)
        .min()
        .unwrap_or_default();
    let is_whole = *longest <= ALARM_RAISE_AND_CLEAR_DELAY_MS
        && other_at.map_or(*longest > ALARM_RAISE_AND_CLEAR_DELAY_MS / 2, |at| {
            ends - ALARM_RAISE_AND_CLEAR_DELAY_MS > at - 500
        });
    ensure!(
        is_whole,
        "the window is another one: {samples:?}, and none at {other_at:?}"
    );
    ensure!(
        came_by > ends - 100 && *last_at < ends + 500,
        "{next} was to come at {ends}, and came between {last_at} and {came_by}"
    );
    Ok(())
}

/// Checks the reported bandwidth of a UDP stream with a known rate, per session and in each aggregate. The fast path
/// offloads the stream if available.
pub(crate) fn session_bandwidth_is_reported_per_session_and_in_every_aggregate(
    sandbox: &Sandbox,
) -> Result<()> {
    /// The rate of the test UDP stream: 100 packets of 1,250 bytes per second.
    const BITS_PER_SECOND: f64 = 1e6;
    const PACKET_INTERVAL: Duration = Duration::from_millis(10);
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let server = sockets::bind_udp(&pair.network.server, SERVER.into())?;
    let [stream, single] =
        [(); 2].map(|()| sockets::connect_udp(&pair.network.client, server.local_addr()?));
    let (stream, is_over) = (stream?, AtomicBool::new(false));
    single?.send(b"")?;
    let is_near = |figure: String| {
        figure
            .parse::<f64>()
            .is_ok_and(|it| (it / BITS_PER_SECOND - 1.0).abs() < 0.05)
    };
    let all_rates_match = || {
        for whose in [
            "node bandwidth-udp",
            "by-service bandwidth-transmitted-udp service internet",
            "by-service-route bandwidth service-route internet",
            "by-tenant bandwidth-received tenant lan",
            "by-device-interface bandwidth-received device-interface lan",
            "by-network-interface bandwidth-transmitted network-interface wan",
        ] {
            let stats = show_rows(
                &pair,
                active,
                &format!("stats aggregate-session {whose}"),
                "stats",
            )?;
            ensure!(
                matches!(&stats[..], [it] if is_near(text_at_pointer(it, "/value"))),
                "{whose}: {stats:?}"
            );
        }
        for side in [active, active.other()] {
            let top = show_rows(&pair, side, "sessions top bandwidth", "sessions")?;
            ensure!(
                matches!(&top[..], [it] if is_near(text_at_pointer(it, "/bits_per_second"))),
                "{top:?}"
            );
        }
        Ok(true)
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut due = wait::monotonic_now();
            while !is_over.load(Ordering::Relaxed) {
                let _or_missed = stream.send(&[0; 1_250 - 28]);
                due += PACKET_INTERVAL;
                std::thread::sleep(due.saturating_sub(wait::monotonic_now()));
            }
        });
        let outcome = wait::until_true("a megabit a second", all_rates_match);
        is_over.store(true, Ordering::Relaxed);
        outcome
    })?;
    let of_standby = format!("sessions top bandwidth --node {}", active.other().name());
    ensure!(show_rows(&pair, active, &of_standby, "sessions")?.is_empty());
    pair.check_running()
}

#[expect(clippy::too_many_lines, reason = "one scenario on one pair")]
pub(crate) fn nat_port_exhaustion_raises_an_alarm_with_usage_by_service_and_tenant(
    sandbox: &Sandbox,
) -> Result<()> {
    /// Client ports that use more than 90 % of the 64,512 NAT ports.
    const CLIENT_PORTS: std::ops::Range<u16> = 2_000..62_000;
    const SESSIONS_PER_BATCH: usize = 200;
    let (mut pair, active) = Pair::launch(sandbox, router().vrrp_interval_ms(1_000))?;
    let lasting = [
        "config authority session-type any",
        "transport udp",
        "exit",
        "initial-timeout 600000",
        "timeout 600000",
        "commit",
    ];
    run_shell(&pair, active, &lasting)?.expect_success("is committed")?;
    let server = sockets::bind_udp(&pair.network.server, SERVER.into())?;
    let (target, ports) = (server.local_addr()?, CLIENT_PORTS.collect::<Vec<_>>());
    wait::until_true("the alarm", || {
        // Each retry resends the datagrams dropped by overload; the others already have a session.
        for some in ports.chunks(SESSIONS_PER_BATCH) {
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
        Ok(pair.session_metric(active, "session-count")? > 58_100.0)
    })?;
    let alarms = pair.wait_for_alarm(active.other(), "table-full")?;
    ensure!(
        matches!(&alarms[..], [it] if it.contains("source-nat/203.0.113.1") && it.contains("of 64512")),
        "{alarms:?}"
    );
    for whose in [
        "by-service session-count service internet",
        "by-tenant session-count tenant lan",
    ] {
        wait::until_true(whose, || {
            let stats = show_rows(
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
        run_shell(
            &pair,
            active,
            &[
                &format!("config authority service {service} access-policy 198.18.77.0/24"),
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
    run_shell(&pair, active, &narrower)?.expect_success("will end, because policy")?;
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
