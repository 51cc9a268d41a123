//! Runs a Prometheus server that scrapes the pair, configured as in docs/operate/telemetry.md.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddrV4, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use crate::cluster::Member;
use crate::host::Host;
use crate::process::Process;
use crate::site::Site;
use crate::topology::Side;
use crate::topology::pair_witness::WITNESS_ADDRESS;
use crate::wait;

const PROMETHEUS_PATH: &str = "/usr/bin/prometheus";
pub(super) const LISTEN_ADDRESS: SocketAddrV4 = SocketAddrV4::new(WITNESS_ADDRESS, 9090);
/// Time limit for the response to one query.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// A running Prometheus server, which is killed on drop.
pub(super) struct Prometheus {
    _process: Process,
}

pub(super) fn check_installed() -> anyhow::Result<()> {
    ensure!(
        Path::new(PROMETHEUS_PATH).exists(),
        "Prometheus is missing; install it with: sudo apt-get install prometheus"
    );
    Ok(())
}

impl Prometheus {
    /// Starts Prometheus with its files in `home`. It scrapes both nodes with the API key `key`.
    pub(super) fn start(site: &Site, home: &Path, key: &str) -> anyhow::Result<Self> {
        let certificate = |side: Side| {
            let data = site.member_dir(Member::Node(side)).join("data");
            data.join(format!("api-{}.crt", side.switched_ha_address()))
        };
        wait::until_true("the nodes to serve their API", || {
            Ok(Side::BOTH.iter().all(|side| certificate(*side).exists()))
        })?;
        let job = |side: Side| {
            json!({
                "job_name": side.name(), "scheme": "https", "authorization": { "credentials": key },
                "tls_config": { "ca_file": certificate(side) }, "static_configs": [{ "targets": [side.switched_ha_address()] }],
            })
        };
        // JSON is YAML.
        let settings =
            json!({ "global": { "scrape_interval": "1s" }, "scrape_configs": Side::BOTH.map(job) });
        std::fs::create_dir_all(home)?;
        std::fs::write(home.join("prometheus.yml"), format!("{settings:#}"))?;
        let mut command = Command::new(PROMETHEUS_PATH);
        command
            .current_dir(home)
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"])
            .arg(format!("--web.listen-address={LISTEN_ADDRESS}"));
        let process = Process::start(
            prometheus_host(site),
            "prometheus",
            command,
            &home.join("log"),
        )?;
        Ok(Self { _process: process })
    }

    /// The value of `query` for each node.
    pub(super) fn query(site: &Site, query: &str) -> anyhow::Result<[f64; 2]> {
        let mut stream = prometheus_host(site).run(|| TcpStream::connect(LISTEN_ADDRESS))??;
        stream.set_read_timeout(Some(QUERY_TIMEOUT))?;
        let query = format!("sum by (job) ({query})");
        let escaped: Vec<_> = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let request = format!(
            "GET /api/v1/query?query={} HTTP/1.0\r\n\r\n",
            escaped.concat()
        );
        stream.write_all(request.as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let (_, body) = response
            .split_once("\r\n\r\n")
            .context("the HTTP response has no body")?;
        let reply: Value = serde_json::from_str(body).with_context(|| body.to_owned())?;
        let series = reply.pointer("/data/result").and_then(Value::as_array);
        let of = |side: Side| {
            let mut all = series.into_iter().flatten();
            let own = all.find(|it| it.pointer("/metric/job") == Some(&side.name().into()));
            let value = own.and_then(|it| it.pointer("/value/1")?.as_str()?.parse().ok());
            value.with_context(|| format!("node {} is not in {body}", side.name()))
        };
        Ok([of(Side::A)?, of(Side::B)?])
    }
}

fn prometheus_host(site: &Site) -> &Host {
    &site.network.witness
}
