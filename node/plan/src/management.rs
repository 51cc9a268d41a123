//! Compiles the settings of the HTTPS API, the reports and the telemetry collector.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use config::valid;
use config::valid::{
    Api, Authority, Graph, HostServiceType, Node, OtlpCompression, OtlpProtocol, Router,
};
use ops::web::{CertificateSettings, KeyAndChain, WebSettings};
use proto::ops::{Report, ReportGraph};
use recovery::{BufferLimits, HubConfig, Limits, ReplicationMode};
use telemetry::{Endpoint, ExportOptions, Signal};

/// The HTTPS API settings of `node`, including the endpoint of its peer; `None` if `node` has no api-address.
pub fn api_settings(router: &Router, node: &str, peer_name: Option<String>) -> Option<WebSettings> {
    let api = &router.api;
    let address = |node: &str| Some(SocketAddr::new(router.node(node)?.api_address?, api.port));
    let listen = address(node)?;
    let addresses = std::iter::once(listen).chain(peer_name.as_deref().and_then(address));
    // Browsers omit the default port from the origin.
    let hosts: Vec<_> = addresses
        .filter(|it| !it.ip().is_unspecified())
        .map(|it| (it.ip(), it.to_string().trim_end_matches(":443").to_owned()))
        .collect();
    // For a client on another host, a loopback address leads to that host itself.
    let remote = hosts.iter().filter(|(ip, _)| !ip.is_loopback());
    let endpoints = remote.map(|(_, host)| format!("wss://{host}/api/v1/ws"));
    let names = api.acme.iter().flat_map(|it| &it.host_names);
    let names = names.map(|it| {
        format!("{it}:{}", api.port)
            .trim_end_matches(":443")
            .to_owned()
    });
    let origins = hosts
        .iter()
        .map(|it| it.1.clone())
        .chain(names)
        .map(|host| format!("https://{host}"));
    Some(WebSettings {
        listen,
        hub: HubConfig {
            node: node.to_owned(),
            router: router.name.to_string(),
            endpoints: endpoints.collect(),
            limits: websocket_limits(api),
        },
        peer_name,
        allowed_origins: origins.chain(api.allowed_origins.iter().cloned()).collect(),
        extra_listen_addresses: Vec::new(),
        max_requests_per_second: api.requests_per_second.into(),
        prometheus_enabled: api.prometheus_enabled,
        offers_openid: false,
        certificates: CertificateSettings {
            node_addresses: web_addresses(router.node(node)?),
            router_addresses: router.nodes.iter().flat_map(web_addresses).collect(),
            router_address_by_internal: BTreeMap::new(),
            own: own_certificate(api).and_then(Result::ok),
            named: None,
        },
    })
}

/// The key and the chain of `own-certificate`, or why a server cannot use them.
pub fn own_certificate(api: &Api) -> Option<Result<KeyAndChain, String>> {
    let own = api.own_certificate.as_ref()?;
    let chain = std::iter::once(&own.certificate).chain(&own.intermediates);
    let Some(pem) = KeyAndChain::from_der(&own.key.0, chain.map(|it| it.0.as_slice())) else {
        return Some(Err("the private key has an unknown format".to_owned()));
    };
    let usable = ops::web::acceptor_for(pem.0.as_bytes(), None);
    Some(usable.map(|_| pem).map_err(|it| it.to_string()))
}

/// The api-address of `node`, and each of its addresses that has `host-service web`.
fn web_addresses(node: &Node) -> BTreeSet<IpAddr> {
    let mut all = BTreeSet::from_iter(node.api_address);
    for interface in super::network_interfaces(node) {
        for service in interface
            .host_services
            .iter()
            .filter(|it| it.kind == HostServiceType::Web)
        {
            let addresses = interface.addresses.iter().map(|it| it.interface);
            let served = addresses.filter(|it| service.address.is_none_or(|only| only == it.ip));
            let ips = served.flat_map(|it| [Some(it.ip), it.utility]).flatten();
            all.extend(ips.filter(|it| !super::is_link_local(*it)));
        }
    }
    all
}

fn websocket_limits(api: &Api) -> Limits {
    let bytes = |kib| usize::from(kib) << 10;
    Limits {
        offers_recovery: api.is_websocket_recovery_enabled,
        session_ttl: api.websocket_recovery_ttl,
        buffers: BufferLimits {
            max_messages: api.max_replay_messages.into(),
            max_bytes: bytes(api.max_replay_kib),
            lag_threshold_bytes: bytes(api.send_queue_soft_limit_kib),
            disconnect_threshold_bytes: bytes(api.send_queue_hard_limit_kib),
        },
        replication: match api.websocket_replication {
            valid::WebSocketReplication::BeforeSend => ReplicationMode::BeforeSend,
            valid::WebSocketReplication::Async => ReplicationMode::Async,
            valid::WebSocketReplication::Off => ReplicationMode::Off,
        },
        peer_ack_timeout: api.peer_ack_timeout,
        session_handover_timeout: api.websocket_handover_timeout,
        max_recoveries_per_address: api.max_recoveries_per_address,
        ping_interval: api.ping_interval,
        idle_timeout: api.ping_interval + api.pong_timeout,
        max_connections: api.max_connections.into(),
        max_connections_per_principal: api.max_connections_per_key.into(),
        limit_exempt_prefixes: api.trusted_prefixes.clone(),
    }
}

pub fn collector_options(collector: &valid::Collector, signal: Signal) -> ExportOptions {
    let mut options = ExportOptions {
        is_enabled: match signal {
            Signal::Traces => collector.export_traces,
            Signal::Logs => collector.export_logs,
            Signal::Metrics => collector.export_metrics,
        },
        endpoint: Some(Endpoint::Base(collector.endpoint.clone())),
        is_grpc: collector.protocol.map(|it| it == OtlpProtocol::Grpc),
        gzip: collector.compression.map(|it| it == OtlpCompression::Gzip),
        timeout: collector.timeout,
        ca_file: collector.ca_file.clone(),
        certificate_file: collector.certificate_file.clone(),
        key_file: collector.key_file.clone(),
        ..ExportOptions::default()
    };
    for (name, secret) in &collector.headers {
        // Cannot fail: configuration validation has already rejected invalid headers.
        options.add_header(name, &secret.0);
    }
    options
}

pub fn saved_web_ui_reports(authority: &Authority) -> Vec<Report> {
    let graph = |it: &Graph| ReportGraph {
        name: it.name.to_string(),
        metric: it.metric.id(),
        node_name: it.node.as_ref().map(ToString::to_string),
        series: it.series_label_pattern.clone(),
    };
    let reports = authority.metrics_reports.iter().map(|it| Report {
        name: it.name.to_string(),
        graphs: it.graphs.iter().map(graph).collect(),
    });
    reports.collect()
}
