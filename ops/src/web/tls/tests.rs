//! Tests what the generated certificates prove, and how two nodes agree on them.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use identity::{Certificate, CertificateAuthority, DnsLabel};
use runtime::Clock;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{ServerName, UnixTime};

use super::issuer::{Issuer, Subject};
use super::selector::{
    CertificateChannels, CertificateSelector, CertificateSource, CertificateStatus,
};
use super::*;
use crate::web::CertificateSettings;
use crate::web::port::WebSettings;

const NOW_UNIX_S: u64 = 1_900_000_000;
const SHARED: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));
const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

fn cluster_ca() -> CertificateAuthority {
    CertificateAuthority::generate(DnsLabel::new("west").unwrap(), NOW_UNIX_S).unwrap()
}

fn clock_on_day(day: u64) -> Clock {
    Clock::start_at_fixed_unix_time((NOW_UNIX_S + day * SECONDS_PER_DAY) * 1_000_000_000)
}

fn settings(addresses: &[IpAddr]) -> Arc<WebSettings> {
    Arc::new(WebSettings {
        listen: (LOOPBACK, 443).into(),
        extra_listen_addresses: Vec::new(),
        hub: recovery::HubConfig {
            router: "pair".to_owned(),
            ..recovery::HubConfig::default()
        },
        peer_name: None,
        allowed_origins: Vec::new(),
        max_requests_per_second: 1,
        prometheus_enabled: false,
        offers_openid: false,
        certificates: CertificateSettings {
            node_addresses: addresses.iter().copied().collect(),
            ..CertificateSettings::default()
        },
    })
}

struct TestNode {
    directory: tempfile::TempDir,
    channels: CertificateChannels,
}

impl TestNode {
    fn new(authority: Option<&CertificateAuthority>) -> Self {
        let (directory, mut channels) =
            (tempfile::tempdir().unwrap(), CertificateChannels::default());
        if let Some(authority) = authority {
            let file = channels
                .authority_key_file
                .insert(directory.path().join("ca-key.pem"));
            std::fs::write(file, authority.key_pem()).unwrap();
        }
        Self {
            directory,
            channels,
        }
    }

    fn start(&self, clock: Clock) -> CertificateSelector {
        CertificateSelector::load(
            self.directory.path(),
            settings(&[SHARED]),
            self.channels.clone(),
            clock,
        )
        .unwrap()
    }

    fn status(&self) -> CertificateStatus {
        self.channels.status.cloned().unwrap()
    }

    fn status_after_start(&self, clock: Clock) -> CertificateStatus {
        let _running = self.start(clock);
        self.status()
    }
}

fn is_accepted(anchor: &Certificate, leaf: &Certificate, address: IpAddr, day: u64) -> bool {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(anchor.der().clone()).unwrap();
    let provider = Arc::new(identity::crypto_provider());
    let verifier = WebPkiServerVerifier::builder_with_provider(roots.into(), provider)
        .build()
        .unwrap();
    let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW_UNIX_S + day * SECONDS_PER_DAY));
    verifier
        .verify_server_cert(leaf.der(), &[], &ServerName::from(address), &[], now)
        .is_ok()
}

#[test]
fn one_ca_covers_nodes_that_never_met_but_no_other_address_and_no_member() {
    let cluster = cluster_ca();
    let [a, b] =
        [(); 2].map(|()| TestNode::new(Some(&cluster)).status_after_start(clock_on_day(0)));
    assert!(is_accepted(
        &a.trust_anchors[0],
        &b.served[&SHARED],
        SHARED,
        0
    ));
    assert!(!is_accepted(
        cluster.certificate(),
        &b.served[&SHARED],
        SHARED,
        0
    ));
    let web_key = identity::web_authority_key_pem(&cluster.key_pem());
    let issuer = Issuer::new("pair", web_key.as_deref()).unwrap();
    for (address, expected) in [
        ("192.0.2.1", true),
        ("192.0.2.9", false),
        ("2001:db8::1", false),
    ] {
        let address = address.parse().unwrap();
        let pem = issuer.issue(&Subject::Server(address), NOW_UNIX_S).unwrap();
        let leaf = &Certificate::all_from_pem(pem.as_bytes()).unwrap()[0];
        assert_eq!(
            is_accepted(&a.trust_anchors[0], leaf, address, 0),
            expected,
            "{address}"
        );
    }
}

#[test]
fn a_new_node_adopts_the_older_certificates_and_serves_them_after_a_restart_alone() {
    for authority in [Some(cluster_ca()), None] {
        let [a, b] = [(); 2].map(|()| TestNode::new(authority.as_ref()));
        let running = [a.start(clock_on_day(0)), b.start(clock_on_day(9))];
        let first = a.status();
        assert_ne!(b.status(), first);
        a.channels
            .peer_records
            .send(b.channels.own_records.cloned());
        b.channels
            .peer_records
            .send(a.channels.own_records.cloned());
        for (mut selector, node) in running.into_iter().zip([&a, &b]) {
            selector.refresh(settings(&[SHARED]), clock_on_day(9));
            assert_eq!(node.status(), first);
            assert!(!format!("{:?}", node.channels).contains("PRIVATE"));
        }
        b.channels
            .peer_records
            .send(shared::CertificateRecords::default());
        assert_eq!(b.status_after_start(clock_on_day(10)), first);
    }
}

#[test]
fn earlier_trust_outlasts_a_new_address_and_a_renewal() {
    let (node, added) = (
        TestNode::new(Some(&cluster_ca())),
        "2001:db8::1".parse().unwrap(),
    );
    let mut running = node.start(clock_on_day(0));
    let first = node.status();
    running.refresh(settings(&[SHARED, added]), clock_on_day(700));
    let extended = node.status();
    assert_eq!(extended.served[&SHARED], first.served[&SHARED]);
    assert!(is_accepted(
        &extended.trust_anchors[0],
        &extended.served[&added],
        added,
        700
    ));
    running.refresh(settings(&[SHARED, added]), clock_on_day(750));
    assert!(is_accepted(
        &first.trust_anchors[0],
        &node.status().served[&SHARED],
        SHARED,
        1_500
    ));
}

#[test]
fn a_wrong_date_does_not_lose_the_certificate() {
    let node = TestNode::new(None);
    let mut running = node.start(clock_on_day(400));
    let first = node.status();
    running.refresh(settings(&[SHARED]), clock_on_day(4_000));
    assert_eq!(node.status(), first);
    drop(running);
    assert_eq!(
        node.status_after_start(Clock::start_at_fixed_unix_time(0)),
        first
    );
    for wrong_day in [0, 4_000] {
        assert_ne!(node.status_after_start(clock_on_day(wrong_day)), first);
    }
    assert_eq!(node.status_after_start(clock_on_day(401)), first);
}

#[test]
fn damaged_or_unwritable_records_do_not_stop_the_server() {
    let node = TestNode::new(Some(&cluster_ca()));
    let anchor = node
        .status_after_start(clock_on_day(0))
        .trust_anchors
        .remove(0);
    let file = node.directory.path().join("api-certificates.json");
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o077, 0);
    let text = std::fs::read_to_string(&file).unwrap();
    for damaged in [&text[..text.len() / 2], &text.replace("MI", "AA")] {
        std::fs::write(&file, damaged).unwrap();
        assert!(is_accepted(
            &anchor,
            &node.status_after_start(clock_on_day(0)).served[&SHARED],
            SHARED,
            0
        ));
    }
    std::fs::remove_file(&file).unwrap();
    std::fs::create_dir(&file).unwrap();
    let status = node.status_after_start(clock_on_day(0));
    assert!(status.error.is_some() && is_accepted(&anchor, &status.served[&SHARED], SHARED, 0));
}

#[test]
fn operator_pem_file_is_served_and_made_readable_only_by_its_owner() {
    let node = TestNode::new(Some(&cluster_ca()));
    let file = node.directory.path().join(CUSTOM_CERT_AND_KEY_FILE);
    let mut running = node.start(clock_on_day(1));
    for _first_and_reloaded in 0..2 {
        let own = rcgen::generate_simple_self_signed([SHARED.to_string()]).unwrap();
        std::fs::write(&file, own.signing_key.serialize_pem() + &own.cert.pem()).unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o644)).unwrap();
        running.refresh(settings(&[SHARED]), clock_on_day(1));
        assert_eq!(node.status().source, CertificateSource::Custom);
        assert_eq!(node.status().served[&SHARED].der(), own.cert.der());
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}

#[test]
fn an_address_that_returns_gets_its_certificate_back() {
    let node = TestNode::new(None);
    let mut running = node.start(clock_on_day(0));
    let first = node.status();
    running.refresh(settings(&[]), clock_on_day(1));
    drop(running);
    assert_eq!(node.status_after_start(clock_on_day(2)), first);
}
