//! Sample replies of `show clients`, `show reachability` and `show certificate`.

use proto::ops::{
    CertificateReply, ClientHost, ClientsReply, ReachabilityCell, ReachabilityNetwork,
    ReachabilityReply, ServedCertificate, ShowCertificateRequest, ShowClientsRequest,
    ShowReachabilityRequest,
};

use super::{MockHandlers, NOW_MS};

pub(super) fn add_handlers(calls: &mut MockHandlers) {
    calls.register(|_: ShowClientsRequest, _| {
        Ok(ClientsReply {
            clients: vec![laptop()],
            total: 1,
            ..ClientsReply::default()
        })
    });
    calls.register(|_: ShowReachabilityRequest, _| Ok(matrix()));
    calls.register(|_: ShowCertificateRequest, _| {
        Ok(CertificateReply {
            source: "shared".to_owned(),
            trust_sha256: Some("ca".repeat(32)),
            certificates: vec![ServedCertificate {
                address: "192.0.2.1".to_owned(),
                sha256: "5e".repeat(32),
                expires_unix_ms: NOW_MS + 700 * 86_400_000,
            }],
            ..CertificateReply::default()
        })
    });
}

fn laptop() -> ClientHost {
    ClientHost {
        name: Some("laptop".to_owned()),
        address: "192.0.2.100".to_owned(),
        other_addresses: vec!["2001:db8:1::100".to_owned()],
        mac: Some("02:00:00:00:01:00".to_owned()),
        interface: "lan".to_owned(),
        vlan: Some(10),
        assignment: "lease".to_owned(),
        lease_expires_unix_ms: Some(NOW_MS + 3_600_000),
        sessions: 30,
        download_bps: 48_200_000,
        upload_bps: 640_000,
        download_bytes: "734003200".to_owned(),
        upload_bytes: "9437184".to_owned(),
    }
}

fn matrix() -> ReachabilityReply {
    let network = |name: &str| ReachabilityNetwork {
        name: name.to_owned(),
        kind: "network".to_owned(),
        prefixes: Vec::new(),
    };
    let cell = |source: &str, destination: &str, access: &str| ReachabilityCell {
        source: source.to_owned(),
        destination: destination.to_owned(),
        access: access.to_owned(),
        ..ReachabilityCell::default()
    };
    let printing = ReachabilityCell {
        allowed: vec!["guest: TCP 631 to 192.0.2.0/24".to_owned()],
        denied: vec!["guest: all traffic except TCP 631 to 192.0.2.0/24".to_owned()],
        ..cell("guest", "lan", "some")
    };
    ReachabilityReply {
        networks: vec![network("lan"), network("guest")],
        cells: vec![cell("lan", "guest", "all"), printing],
        ..ReachabilityReply::default()
    }
}
