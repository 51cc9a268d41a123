//! Routing protocols, multicast, session records, telemetry and the HTTPS API.

use std::fs;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, Result};
use integration::packages;
use lab::host::Host;
use lab::process::Process;

use crate::gateway::run_on_host;
use crate::site::clients::datagram;
use crate::site::layout::HA_DEVICE;
use crate::site::model::ServiceDependency;
use crate::site::run::{STEP_TIMEOUT, SiteRun};
use crate::site::topology::{HOST_DEVICE, STATIC_HOST_NUMBER, host_on};
use crate::site::web_server::WebServer;

/// The key whose hash is in `routing_and_export.conf`.
const API_KEY: &str = "tandem_the-key-of-the-soak-test";

pub(super) struct RoutingAndExport {
    /// The host of all collectors, on the network of the HA link.
    collector: Host,
    record_sockets: [(&'static str, UdpSocket); 2],
    has_new_otlp_request: Arc<AtomicBool>,
    bird_socket: PathBuf,
    _bird: Process,
    _otlp_server: WebServer,
}

impl RoutingAndExport {
    /// Starts the neighbours and collectors, and commits `routing_and_export.conf`.
    pub(super) fn start(run: &mut SiteRun<'_>) -> Result<Self> {
        let topology = &run.cluster.topology;
        let collector = host_on("collect", HA_DEVICE).build_on(&topology.switch)?;
        collector.add_address(HOST_DEVICE, "198.18.0.50/24")?;
        let listen = |port| -> Result<_> {
            let socket = collector.run(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)))??;
            socket.set_nonblocking(true)?;
            Ok(socket)
        };
        let has_new_otlp_request = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&has_new_otlp_request);
        let file = topology.directory.join("bird.conf");
        fs::write(&file, include_str!("bird.conf"))?;
        let bird_socket = file.with_extension("ctl");
        let mut bird = Command::new(packages::find_program("bird")?);
        bird.args(["-f", "-c"])
            .arg(&file)
            .arg("-s")
            .arg(&bird_socket);
        let neighbour = &topology.first_lan()?.static_host;
        let features = Self {
            record_sockets: [("IPFIX", listen(4739)?), ("syslog", listen(514)?)],
            has_new_otlp_request,
            bird_socket,
            _bird: Process::start(neighbour, "bird", bird, &file.with_extension("log"))?,
            _otlp_server: WebServer::start(&collector, 4318, move |_| {
                flag.store(true, Ordering::Relaxed);
                String::new()
            })?,
            collector,
        };
        run.commit_settings(include_str!("routing_and_export.conf"))?;
        add_multicast_clients(run)?;
        features.await_working(run)?;
        Ok(features)
    }

    /// Waits until each feature has shown that it works now.
    pub(super) fn await_working(&self, run: &mut SiteRun<'_>) -> Result<()> {
        let mut wait_for = |what: &str, holds: &dyn Fn() -> bool| {
            run.check_invariants_until(what, STEP_TIMEOUT, |_| holds().then_some(()))
        };
        self.has_new_otlp_request.store(false, Ordering::Relaxed);
        for (name, socket) in &self.record_sockets {
            while socket.recv(&mut [0]).is_ok() {}
            wait_for(name, &|| socket.recv(&mut [0]).is_ok())?;
        }
        wait_for("OTLP", &|| {
            self.has_new_otlp_request.load(Ordering::Relaxed)
        })?;
        let birdc = format!("birdc -s {} show", self.bird_socket.display());
        let curl = format!("curl -fks -m 5 --noproxy * --oauth2-bearer {API_KEY} https://198.18.0");
        for (command, expected) in [
            (format!("{birdc} protocols"), "Established"),
            (format!("{birdc} ospf neighbors"), "Full"),
            (format!("{birdc} bfd sessions"), " Up "),
            (format!("{curl}.1/metrics"), "target_info"),
            (format!("{curl}.2/api/v1/sessions"), "internet"),
        ] {
            wait_for(&format!("'{expected}' from {command}"), &|| {
                run_on_host(&self.collector, &command).is_ok_and(|it| it.contains(expected))
            })?;
        }
        Ok(())
    }
}

/// Adds a stream from the second provider through the IGMP proxy and, if the site has two LANs, the mDNS relay.
fn add_multicast_clients(run: &mut SiteRun<'_>) -> Result<()> {
    if run.cluster.topology.lans.len() > 1 {
        run.enable_mdns_relay()?;
    }
    let topology = &run.cluster.topology;
    let provider = topology
        .providers
        .last()
        .context("the layout has no uplink")?;
    let hosts = topology.first_lan()?;
    let client = datagram::multicast_client(
        (&provider.host, provider.uplink.address(2)),
        (&hosts.static_host, hosts.lan.address(STATIC_HOST_NUMBER)),
    )?;
    let needs = [
        ServiceDependency::Lan(hosts.lan),
        ServiceDependency::Uplink(provider.uplink.device),
    ];
    run.services
        .start_client("multicast stream", &hosts.static_host, &needs, client)
}
