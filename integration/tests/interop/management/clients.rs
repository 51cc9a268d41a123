//! `show clients`, and the history of an uplink's traffic and latency.

use std::net::UdpSocket;

use anyhow::{Result, bail, ensure};
use integration::reply::{array_field, string_field, u64_field};
use integration::sockets::{bind_udp, connect_udp, receive_datagram};
use integration::{Pair, wait};
use lab::VlanTrunk;
use lab::sandbox::Sandbox;
use lab::site::HostSpec;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use serde_json::{Value, json};

use super::{LAN, start_pair};
use crate::gateway::run_on_host;

const GUEST: &str = "router pair node a device-interface lan network-interface guest";
const POOL: &str = "address-pool 192.0.2.100 end-address 192.0.2.199";
const SMALL_FLOWS: u64 = 30;
const IP_AND_UDP_HEADER_BYTES: u64 = 28;

/// Thirty small downloads of one host, and a single one of another host that is five times as fast as each.
struct Downloads {
    server: UdpSocket,
    flows: Vec<(UdpSocket, usize)>,
    rounds: u64,
}

impl Downloads {
    fn run(&mut self, rounds: u64) -> Result<()> {
        for (flow, length) in (0..rounds).flat_map(|_| &self.flows) {
            flow.send(&[0; 2])?;
            let (_, source) = receive_datagram(&self.server)?;
            self.server.send_to(&vec![0; *length], source)?;
            receive_datagram(flow)?;
        }
        self.rounds += rounds;
        Ok(())
    }

    /// Waits until both nodes list exactly the two hosts, with exactly their bytes.
    fn expect_totals(&self, pair: &Pair) -> Result<()> {
        let bytes = |flows: u64, length: u64| {
            (self.rounds * flows * (length + IP_AND_UDP_HEADER_BYTES)).to_string()
        };
        let expected = json!([
            [
                "laptop",
                "lan",
                null,
                "lease",
                SMALL_FLOWS,
                bytes(SMALL_FLOWS, 200),
                bytes(SMALL_FLOWS, 2)
            ],
            [
                "tv.site.test",
                "guest",
                30,
                "none",
                1,
                bytes(1, 1_000),
                bytes(1, 2)
            ],
        ]);
        let fields = [
            "name",
            "interface",
            "vlan",
            "assignment",
            "sessions",
            "download_bytes",
            "upload_bytes",
        ];
        wait::until_true("the clients' totals", || {
            for side in Side::BOTH {
                let clients = pair.show_nonempty_array(side, "clients", "clients")?;
                let rows: Vec<_> = clients
                    .iter()
                    .map(|it| fields.map(|name| it.get(name)))
                    .collect();
                ensure!(
                    json!(rows) == expected,
                    "{} instead of {expected}",
                    json!(rows)
                );
            }
            Ok(true)
        })
    }
}

pub(super) fn a_host_with_many_small_flows_ranks_first_on_both_nodes(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active) = start_pair(sandbox)?;
    let [vlan, tenant, address] = [
        "vlan 30",
        "tenant lan",
        "address 198.19.30.1 prefix-length 24",
    ]
    .map(|it| format!("{GUEST} {it}"));
    let record = "router pair dns record tv.site.test address 198.19.30.9";
    let pool = format!("{LAN} address 192.0.2.1 host-service dhcp-server {POOL}");
    pair.commit_settings(active, &[&pool, &vlan, &tenant, &address, record])?;
    let laptop = &pair.network.client;
    let _trunk = VlanTrunk::new(&pair.network.switch, "lan", &[30])?;
    let tv = HostSpec::new("tv")
        .port("lan-30", "lan0")
        .address("198.19.30.9/24")
        .gateway("198.19.30.1");
    let tv = pair.add_host(&tv)?;
    run_on_host(
        laptop,
        "busybox udhcpc -fnq -t 20 -i lan0 -s /bin/true -x hostname:Laptop",
    )?;

    let server = bind_udp(&pair.network.server, SERVER.into())?;
    let mut flows = vec![(connect_udp(&tv, server.local_addr()?)?, 1_000)];
    for _ in 0..SMALL_FLOWS {
        flows.push((connect_udp(laptop, server.local_addr()?)?, 200));
    }
    let mut downloads = Downloads {
        server,
        flows,
        rounds: 0,
    };
    wait::until_true("rates on the standby", || {
        downloads.run(10)?;
        let clients = pair.show_nonempty_array(active.other(), "clients", "clients")?;
        let [first, second] = &clients[..] else {
            bail!("{clients:?}")
        };
        let [high, low] = [first, second].map(|it| u64_field(it, "download_bps"));
        ensure!(
            string_field(first, "name") == "laptop" && low > 0 && high > 4 * low,
            "{clients:?}"
        );
        expect_uplink_history(&pair, active).map(|()| true)
    })?;
    downloads.expect_totals(&pair)?;
    for it in pair.show_nonempty_array(active, "interfaces", "interfaces")? {
        ensure!(
            string_field(&it, "fast_path") == "no" || u64_field(&it, "fast_path_packets") > 0,
            "{it}"
        );
    }

    pair.wait_for_ha_verdict(active, "protected")?;
    pair.run_cli(active, &["request", "ha", "switchover"])?
        .expect_success("")?;
    downloads.run(10)?;
    downloads.expect_totals(&pair)?;
    expect_filters_and_matrix(&pair, active)
}

fn expect_filters_and_matrix(pair: &Pair, active: Side) -> Result<()> {
    for filter in ["clients LAPT", "clients --interface guest"] {
        ensure!(
            u64_field(&pair.show(active, filter)?, "total") == 1,
            "{filter}"
        );
    }
    pair.run_cli(active, &["show", "reachability"])?
        .expect_success("From guest to <router>")
}

fn expect_uplink_history(pair: &Pair, side: Side) -> Result<()> {
    for metric in ["bandwidth-received", "bandwidth-sent", "latency"] {
        let reply = pair.show(side, &format!("stats uplink {metric} --since 1m"))?;
        let mut points = array_field(&reply, "series")
            .iter()
            .flat_map(|it| array_field(it, "points"));
        ensure!(
            points.any(|it| it.get("max").and_then(Value::as_f64) > Some(0.0)),
            "{reply}"
        );
    }
    Ok(())
}
