//! Pauses of the active node at the default timers: of its process, whose kernel answers pings, and of its whole machine.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::link::LinkFault;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use nix::sys::signal::Signal;

use crate::detection::{
    expect_no_takeover, load_duration, one_second_vrrp_router, wait_for_liveness_probes,
};
use crate::fast_detection::DELAY_HISTORY;
use crate::support::{ECHO_PORT, under_load};

pub(crate) const CASES: &[Case] = &[
    case!(paused_process_causes_no_failover).mark_as_slow(),
    case!(paused_machine_loses_no_connection),
];

const PAUSE: Duration = Duration::from_millis(100);
const MAX_NEW_CONNECTIONS: usize = 200;
const ECHO_TIMEOUT: Duration = Duration::from_secs(25);

fn paused_process_causes_no_failover(sandbox: &Sandbox) -> Result<()> {
    let span = load_duration()?;
    let spec = one_second_vrrp_router().switched_ha_link_only();
    under_load(spec, 10).run(sandbox, |pair, active, load| {
        wait_for_liveness_probes(pair, active.other())?;
        let (end, mut pauses) = (wait::monotonic_now() + span, 0);
        while wait::monotonic_now() < end {
            // The first pause of each round meets a standby that expects a punctual peer.
            for gap in [DELAY_HISTORY, PAUSE / 10, PAUSE, PAUSE * 10] {
                sleep(gap);
                pair.signal(Member::Node(active), Signal::SIGSTOP)?;
                sleep(PAUSE);
                pair.signal(Member::Node(active), Signal::SIGCONT)?;
                pauses += 1;
            }
            expect_no_takeover(pair, active.other())?;
        }
        println!("{pauses} pauses");
        load.wait_until_flowing()?;
        load.stop_and_verify()
    })
}

/// Stops the node's process and its frames until its peer has taken over.
fn pause_machine(pair: &mut Pair, side: Side) -> Result<()> {
    let ports = |pair: &Pair, apply: &dyn Fn(&Pair, &lab::link::SwitchPort) -> Result<()>| {
        let node = pair.network.node(side);
        [&node.ha_switch_port, &node.lan, &node.wan]
            .into_iter()
            .try_for_each(|port| apply(pair, port))
    };
    pair.signal(Member::Node(side), Signal::SIGSTOP)?;
    ports(pair, &|pair, port| {
        Ok(pair.network.cut(side, port, LinkFault::SilentDrop)?)
    })?;
    sleep(PAUSE);
    pair.wait_until_active(side.other())?;
    ports(pair, &|pair, port| Ok(pair.network.restore(side, port)?))?;
    pair.signal(Member::Node(side), Signal::SIGCONT)
}

fn echo(mut stream: &TcpStream) -> Result<()> {
    let mut reply = [0; 4];
    stream.write_all(b"ping")?;
    stream.read_exact(&mut reply)?;
    ensure!(reply == *b"ping", "the echo is {reply:?}");
    Ok(())
}

/// Opens connections until `is_over`, so that the paused node has some that it has not replicated.
fn open_connections(is_over: &AtomicBool) -> Result<Vec<TcpStream>> {
    let mut streams = Vec::new();
    while streams.len() < MAX_NEW_CONNECTIONS && !is_over.load(Ordering::Relaxed) {
        let stream = TcpStream::connect_timeout(&(SERVER, ECHO_PORT).into(), ECHO_TIMEOUT)?;
        stream.set_read_timeout(Some(ECHO_TIMEOUT))?;
        streams.push(stream);
        sleep(Duration::from_micros(300));
    }
    Ok(streams)
}

fn paused_machine_loses_no_connection(sandbox: &Sandbox) -> Result<()> {
    let spec = one_second_vrrp_router().switched_ha_link_only();
    under_load(spec, 10).run(sandbox, |pair, mut active, load| {
        for round in 0..3 {
            wait_for_liveness_probes(pair, active.other())?;
            let is_over = std::sync::Arc::new(AtomicBool::new(false));
            let flag = is_over.clone();
            let client = pair
                .network
                .client
                .spawn_thread("client", move || open_connections(&flag))?;
            sleep(Duration::from_millis(30));
            pause_machine(pair, active)?;
            is_over.store(true, Ordering::Relaxed);
            let streams = client.join().ok().context("the client panicked")???;
            for (index, stream) in streams.iter().enumerate() {
                echo(stream).with_context(|| {
                    format!("round {round}, connection {index} of {}", streams.len())
                })?;
            }
            active = pair.wait_until_ready()?;
            for stream in &streams {
                echo(stream).context("after the repair")?;
            }
            load.wait_until_flowing()?;
        }
        Ok(())
    })
}
