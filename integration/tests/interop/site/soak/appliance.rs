//! The nodes' own connections: time, notifications, certificates, dynamic DNS and backups.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::reply::{array_field, string_field};
use lab::process::Process;
use lab::topology::Side;
use serde_json::Value;

use crate::appliance::servers::Servers;
use crate::appliance::{backups, certificates, names, notifications, time};
use crate::dynamic_dns::recipe::NAME_SERVER;
use crate::gateway::run_on_host;
use crate::site::clients::{Client, InvalidReplyError};
use crate::site::model::ServiceDependency::{AnyUplink, Lan};
use crate::site::run::SiteRun;
use crate::site::topology::{Topology, internet_address};

const HOST_NUMBER: u8 = 40;
/// The client of the page refuses an expired certificate, so it proves a renewal in each such period.
const CERTIFICATE_LIFETIME: Duration = Duration::from_mins(4);
const CLIENT_INTERVAL: Duration = Duration::from_secs(2);
const HTTPS_PORT: u16 = 443;

pub(super) struct Appliance {
    servers: Servers,
    /// The node that became active at each takeover so far.
    takeovers: Vec<Side>,
    /// The index of the uplink whose address the names have.
    published_uplink: usize,
    _processes: Vec<Process>,
}

impl Appliance {
    /// Starts the servers, and commits them.
    pub(super) fn start(run: &mut SiteRun<'_>) -> Result<Self> {
        let servers = start_servers(&run.cluster.topology)?;
        let (_, backup_notes) = run.cluster.run_cli(Side::A, &["show", "backup"])?;
        let mut processes = vec![
            servers.start_receivers()?,
            notifications::start_trap_receiver(&servers)?,
            backups::start_sftp_server(&servers, &backup_notes)?,
            certificates::start_pebble(&servers, CERTIFICATE_LIFETIME)?,
            time::start_time_server(&servers)?,
        ];
        let words = ["create-admin", "--interface", "lan"];
        let (succeeded, output) = run.cluster.run_cli(Side::A, &words)?;
        ensure!(succeeded, "{output}");
        run.commit_settings(&format!(
            "router pair dns domain example.net server {NAME_SERVER}\n{}",
            backups::create_recipient(&servers)?
        ))?;
        for side in Side::BOTH {
            let node = run.cluster.node(side)?;
            processes.push(time::start_chrony_on(node.host()?, &node.home)?);
        }
        // The port forward has port 80, so the router proves its name by DNS.
        let system = [
            certificates::acme_settings(&servers) + &servers.nsupdate("api acme")?,
            names::name_settings(&servers)?,
            backups::destination_settings(&servers)?,
            notifications::receiver_settings(&servers),
            "notifications sign-of-life 10s".to_owned(),
        ];
        let system = system.iter().flat_map(|it| it.lines());
        let lines = system.map(|it| format!("router pair system {}", it.trim()));
        let lines: Vec<_> = lines.chain(time::SETTINGS.map(str::to_owned)).collect();
        run.commit_settings(&lines.join("\n"))?;
        Ok(Self {
            servers,
            takeovers: Vec::new(),
            published_uplink: 0,
            _processes: processes,
        })
    }

    /// Waits for the first certificate and the time. Then adds their clients, and those that the router must refuse.
    pub(super) fn add_clients(&self, run: &mut SiteRun<'_>) -> Result<()> {
        let hosts = run.cluster.topology.first_lan()?;
        let (lan, desk) = (hosts.lan, hosts.static_host.clone());
        let curl = certificates::page_command(&self.servers, (certificates::NAME, "root.crt"));
        let host = desk.clone();
        let get_page = move || run_on_host(&host, &curl).map(drop);
        run.await_success("the first certificate", |_| get_page())?;
        Self::await_synchronized_clocks(run)?;

        let host = desk.clone();
        let get_time = move || {
            ensure!(time::gets_time(&host, lan.address(1))?, "no time");
            Ok(())
        };
        for (name, client) in [
            (
                "page with an ACME certificate",
                Client::new(CLIENT_INTERVAL, get_page),
            ),
            ("NTP", Client::new(CLIENT_INTERVAL, get_time)),
        ] {
            run.services
                .start_client(name, &desk, &[Lan(lan), AnyUplink], client)?;
        }
        let topology = &run.cluster.topology;
        let (internet, public) = (&topology.internet, topology.preferred_uplink()?.address(1));
        let host = internet.clone();
        let client = Client::new(CLIENT_INTERVAL, move || {
            let error = InvalidReplyError("the router has answered".to_owned());
            ensure!(!time::gets_time(&host, public)?, error);
            Ok(())
        });
        run.services
            .start_client("no NTP on the uplink", internet, &[], client)?;
        run.denied
            .spawn_sender(internet, (public, HTTPS_PORT).into())
    }

    pub(super) fn await_synchronized_clocks(run: &mut SiteRun<'_>) -> Result<()> {
        run.await_success("a time source on both nodes", |run| {
            for side in Side::BOTH {
                let reply = run.show(side, "time")?;
                let mut sources = array_field(&reply, "servers").iter();
                ensure!(
                    sources.any(|it| string_field(it, "state") == "selected"),
                    "{reply}"
                );
            }
            Ok(())
        })
    }

    /// Moves the names to the other uplink. Waits until both name services have its address, and both backup servers the commit.
    pub(super) fn check_jobs_of_a_commit(&mut self, run: &mut SiteRun<'_>) -> Result<()> {
        let uplinks = run.cluster.topology.layout.uplinks();
        self.published_uplink = (self.published_uplink + 1) % uplinks.len();
        let uplink = uplinks.get(self.published_uplink).context("no uplink")?;
        let setting = |name| {
            format!(
                "router pair system dynamic-dns {name} uplink {}",
                uplink.name
            )
        };
        run.commit_settings(&names::NAMES.map(setting).join("\n"))?;

        let (servers, address) = (&self.servers, uplink.address(1).to_string());
        let [_, name_in_zone] = names::NAMES;
        run.await_success(&format!("the names to have {address}"), |_| {
            let dig = format!("dig -r +short +time=1 +tries=1 @{NAME_SERVER} {name_in_zone}");
            let record = run_on_host(&servers.host, &dig)?;
            ensure!(record.trim() == address, "BIND has {record}");
            let update = servers.received("dyndns2")?.pop().context("no update")?;
            let addresses = string_field(&update, "text");
            ensure!(addresses.split(' ').any(|it| it == address), "{update}");
            Ok(())
        })?;
        run.await_success("the backups of the commit", |run| {
            let is_current = backups::has_backups(servers, &run.committed_domain())?;
            ensure!(is_current, "a server has an older one");
            Ok(())
        })
    }

    /// Waits until each receiver has one more message that names `active` as the new active node.
    pub(super) fn await_notice_of_takeover(
        &mut self,
        run: &mut SiteRun<'_>,
        active: Side,
    ) -> Result<()> {
        self.takeovers.push(active);
        let expected = self.takeovers.iter().filter(|it| **it == active).count();
        let notice = format!("node {} is now active", active.name());
        run.await_success(&format!("the notification '{notice}'"), |_| {
            let texts = |kind| -> Result<Vec<_>> {
                Ok(self
                    .servers
                    .received(kind)?
                    .iter()
                    .map(Value::to_string)
                    .collect())
            };
            for (receiver, messages) in [
                ("mail", texts("mail")?),
                ("webhook", texts("webhook")?),
                ("trap", notifications::traps(&self.servers)?),
            ] {
                let count = messages.iter().filter(|it| it.contains(&notice)).count();
                ensure!(
                    count >= expected,
                    "{count} of {expected} came by {receiver}"
                );
            }
            Ok(())
        })
    }
}

fn start_servers(topology: &Topology) -> Result<Servers> {
    let host = topology.add_internet_host("servers", HOST_NUMBER)?;
    for provider in &topology.providers {
        provider
            .host
            .add_route(NAME_SERVER, internet_address(HOST_NUMBER))?;
    }
    let home = topology.directory.join("servers");
    fs::create_dir(&home)?;
    Servers::start(&host, &home)
}
