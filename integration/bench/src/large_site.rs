//! `tandem lab bench large-site`: measures commits and failovers with many VLANs and port forwards.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use lab::load::TrafficLoad;
use lab::operator::CommitOutcome;
use lab::site::Site;
use lab::topology::Side;
use lab::topology::pair_witness::WAN_ADDRESS;
use lab::traffic::stamped;
use lab::wait::WAIT_TIMEOUT;
use nix::sys::socket::{setsockopt, sockopt};
use socket2::{SockFilter, Socket};

use crate::pair::{RouterPair, SessionCounts};
use crate::report::{BenchCase, Report};
use crate::runner::{Benchmark, Run};

const MAX_CONFIG_COMMIT_MS: f64 = 2_000.0;
const MAX_OUTAGE_RATIO_TO_SMALL_SITE: f64 = 1.5;
const TCP_CONNECTION_COUNT: u32 = 200;
/// The pause between both nodes becoming ready and the injected node failure.
const PAUSE_BEFORE_NODE_FAILURE: Duration = Duration::from_millis(500);
/// The offset of the sender's IPv4 address in an ARP frame.
const ARP_SENDER_IP_OFFSET: usize = 28;

/// Options of `tandem lab bench large-site`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Exit status:
  0 every target was met   1 a target was missed, or the lab failed

Needs root.

Examples:
  tandem lab bench large-site
  tandem lab bench large-site --vlans 50 --advertisement-interval 1000 --json")]
pub(crate) struct LargeSiteArgs {
    /// Number of VLANs on the LAN device.
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = clap::value_parser!(u8).range(1..=250))]
    vlans: u8,
    /// Number of forwarded TCP ports of the WAN address.
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u16).range(1..=5_000))]
    port_forwards: u16,
    /// Node failures per configuration. The target applies to the median.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=100))]
    rounds: u8,
    /// Interval of VRRP advertisements.
    #[arg(long, value_name = "MS", default_value_t = 10, value_parser = clap::value_parser!(u16).range(10..=2_000))]
    advertisement_interval: u16,
}

impl Benchmark for LargeSiteArgs {
    fn measure(&self, run: &Run<'_>) -> Result<Report> {
        let mut pair = run.start_site(run.router(self.advertisement_interval))?;
        let load = TrafficLoad::start(
            pair.network(),
            TCP_CONNECTION_COUNT,
            run.clock,
            &run.progress,
        )?;
        let outages = |pair: &mut Site, vlans| {
            run.rounds(self.rounds, || measure_outage_ms(pair, &load, vlans, run))
        };
        let small = outages(&mut pair, 0)?;

        run.step("committing");
        pair.wait_until_ready()?;
        let site = pair.node(Side::A).command_client().running_config()?.text;
        let all = measure_commit_ms(&pair, &large_site_config(&site, self, 80)?, run)?;
        let changed = measure_commit_ms(&pair, &large_site_config(&site, self, 8080)?, run)?;
        let large = outages(&mut pair, self.vlans)?;

        let scale = format!(
            "{} VLANs and {} port forwards",
            self.vlans, self.port_forwards
        );
        let slowest = all.max(changed);
        let commits = format!(
            "{all:.0} ms to add them, {changed:.0} ms to change every forward (target {MAX_CONFIG_COMMIT_MS})"
        );
        let commit = BenchCase::new(format!("commit of {scale}"), slowest)
            .target(commits, slowest < MAX_CONFIG_COMMIT_MS);
        let (name, limit) = (
            format!("failover with {scale}"),
            MAX_OUTAGE_RATIO_TO_SMALL_SITE,
        );
        let failover = BenchCase::times(&name, &large, "two interfaces", &small, limit);
        Ok(Report::new("ms", [commit, failover]))
    }
}

const fn vlan_address(vlan: u8, host: u8) -> Ipv4Addr {
    Ipv4Addr::new(198, 19, vlan, host)
}

/// Extends the configuration text `site` with the VLANs of `args`, and with port forwards to `nat_target_port` of hosts on
/// them.
fn large_site_config(site: &str, args: &LargeSiteArgs, target_port: u16) -> Result<String> {
    let mut text = site.to_owned();
    for side in Side::BOTH {
        for vlan in 1..=args.vlans {
            let network = format!(
                "config authority router pair node {} device-interface lan network-interface v{vlan}",
                side.name()
            );
            let (id, gateway) = (100 + u16::from(vlan), vlan_address(vlan, 1));
            writeln!(
                text,
                "{network} vlan {id}\n{network} global-id {id}\n{network} tenant lan"
            )?;
            writeln!(text, "{network} address {gateway} prefix-length 24")?;
        }
    }
    for (port, vlan) in (10_000..10_000 + args.port_forwards).zip((1..=args.vlans).cycle()) {
        let service = format!("config authority service p{port}");
        let route = format!("config authority router pair service-route p{port}");
        let target = vlan_address(
            vlan,
            10 + u8::try_from((port - 10_000) / u16::from(args.vlans) % 240)?,
        );
        writeln!(
            text,
            "{service} address {WAN_ADDRESS}/32\n{service} transport tcp port-range {port}\n{service} scope public"
        )?;
        writeln!(
            text,
            "{route} service-name p{port}\n{route} nat-target {target}\n{route} port-target {target_port}"
        )?;
    }
    Ok(text)
}

/// Commits the configuration `text`, and returns the milliseconds from the start of the CLI until both nodes run it.
fn measure_commit_ms(pair: &Site, text: &str, run: &Run<'_>) -> Result<f64> {
    let file = run.sandbox.directory().join("large.conf");
    std::fs::write(&file, text)?;
    let operator = pair.node(Side::A).command_client();
    let base = operator.running_config()?.revision;
    let start = run.clock.now();
    let CommitOutcome::Committed { revision, .. } = operator.commit(&file, base)? else {
        operator.validate(&file)?;
        bail!("the commit failed");
    };
    for side in Side::BOTH {
        while pair.node(side).command_client().running_config()?.revision < revision {
            ensure!(
                run.clock.now() - start < WAIT_TIMEOUT,
                "node {} did not apply the commit",
                side.name()
            );
        }
    }
    Ok((run.clock.now() - start).as_secs_f64() * 1e3)
}

/// Fails the active node, restarts it, and returns the outage in milliseconds. The outage lasts until the probe resumes
/// and every VLAN has had an ARP announcement, because a VLAN-aware switch learns the virtual MAC address per VLAN.
fn measure_outage_ms(pair: &mut Site, load: &TrafficLoad, vlans: u8, run: &Run<'_>) -> Result<f64> {
    let active = pair.wait_for_standby(SessionCounts::tcp(TCP_CONNECTION_COUNT))?;
    let capture = pair.network().client.run(capture_arp)??;
    std::thread::sleep(PAUSE_BEFORE_NODE_FAILURE);
    let failed_at = pair.kill_router(active)?;
    load.tcp.start_liveness_check();
    load.wait_until_tcp_resumes(run.clock, &run.progress, || pair.check_running())?;
    ensure!(
        load.tcp.confirmed_alive_count() >= TCP_CONNECTION_COUNT.into(),
        "a TCP connection did not survive"
    );
    let [(probe, _), ..] = load.probe_reports_since(failed_at);

    let mut pending: BTreeSet<_> = (1..=vlans)
        .map(|vlan| vlan_address(vlan, 1).octets())
        .collect();
    let (mut frame, mut announced_at) = ([0; ARP_SENDER_IP_OFFSET + 4], failed_at);
    while let Ok((_, at)) = stamped::receive_with_timestamp(&capture, &mut frame) {
        if at > failed_at && pending.remove(&frame[ARP_SENDER_IP_OFFSET..]) {
            announced_at = at;
        }
    }
    ensure!(
        pending.is_empty(),
        "{} VLANs had no announcement",
        pending.len()
    );
    let announced_ms = Duration::from_nanos(announced_at - failed_at).as_secs_f64() * 1e3;
    run.step(&format!(
        "{vlans} VLANs: probe gap {:.1} ms, last VLAN announced after {announced_ms:.1} ms",
        probe.longest_gap_ms
    ));
    pair.restart(active)?;
    Ok(probe.longest_gap_ms.max(announced_ms))
}

/// Opens a socket that queues the ARP frames of all VLANs on `lan0`, with timestamps. The kernel removes their tags.
fn capture_arp() -> Result<Socket> {
    const BPF_LOAD_HALF_WORD: u16 = 0x28;
    const BPF_JUMP_IF_EQUAL: u16 = 0x15;
    const BPF_RETURN: u16 = 0x06;
    let socket = lab::sys::open_frame_receiver("lan0")?;
    socket.attach_filter(&[
        SockFilter::new(BPF_LOAD_HALF_WORD, 0, 0, 12),
        SockFilter::new(BPF_JUMP_IF_EQUAL, 0, 1, libc::ETH_P_ARP.cast_unsigned()),
        SockFilter::new(BPF_RETURN, 0, 0, u32::MAX),
        SockFilter::new(BPF_RETURN, 0, 0, 0),
    ])?;
    setsockopt(&socket, sockopt::RcvBufForce, &(16 << 20))
        .context("cannot size the capture buffer: run as root")?;
    socket.set_nonblocking(true)?;
    stamped::enable_timestamps(&socket)?;
    Ok(socket)
}
