//! Authentication of connections, including members that claim a false identity.

use raft::TlsFiles;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use types::NodeId;

use crate::support::{A, B, LoopbackCluster, W, eventually, put_session};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_with_certificates_of_one_authority_form_a_cluster() {
    let mut lab = LoopbackCluster::pair_with_witness();
    let authority = TestCa::new();
    for node in [A, B, W] {
        let files = authority.write_tls_files(&lab, node, &format!("node-{node}"));
        lab.set_tls_files(node, files);
    }
    lab.start_all().await;
    lab.wait_for_voters(&[A, B, W]).await;
    lab.commit(B, 0, "over TLS").await;
    lab.publish_sessions(A, vec![put_session(1, 1)]);
    eventually("the session on B", || {
        lab.cluster(B).state.state().session_count() == 1
    })
    .await;
}

/// A witness that presents a certificate issued to node 2 is rejected, although the CA is the right one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_with_another_members_certificate_is_rejected() {
    let mut lab = LoopbackCluster::pair_with_witness();
    let authority = TestCa::new();
    for (node, name) in [(A, "node-1"), (B, "node-2"), (W, "node-2")] {
        let files = authority.write_tls_files(&lab, node, name);
        lab.set_tls_files(node, files);
    }
    lab.start(A).await;
    lab.start(B).await;
    let refused = lab.try_start(W).await.unwrap_err().to_string();
    assert!(refused.contains("not for member node-3"), "{refused}");
    // Bypass the member's check of its own certificate, so that its peers must reject it.
    lab.make_node_claim_other_name(W, "node-2");
    lab.start(W).await;
    lab.assert_member_rejected(W, &[A, B]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_with_a_certificate_of_another_ca_is_rejected() {
    let mut lab = LoopbackCluster::pair_with_witness();
    let (authority, other) = (TestCa::new(), TestCa::new());
    for (node, signer) in [(A, &authority), (B, &authority), (W, &other)] {
        let files = signer.write_tls_files(&lab, node, &format!("node-{node}"));
        lab.set_tls_files(node, files);
    }
    lab.start_all().await;
    lab.assert_member_rejected(W, &[A, B]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_without_tls_is_rejected() {
    let mut lab = LoopbackCluster::pair_with_witness();
    let authority = TestCa::new();
    for node in [A, B] {
        let files = authority.write_tls_files(&lab, node, &format!("node-{node}"));
        lab.set_tls_files(node, files);
    }
    lab.start_all().await;
    lab.assert_member_rejected(W, &[A, B]).await;
}

/// An external test CA that issues member certificates.
struct TestCa {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl TestCa {
    fn new() -> Self {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let pem = params.self_signed(&key).unwrap().pem();
        Self {
            pem,
            issuer: Issuer::new(params, key),
        }
    }

    /// Writes the TLS files of `node`, with a certificate issued to `name`.
    fn write_tls_files(&self, lab: &LoopbackCluster, node: NodeId, name: &str) -> TlsFiles {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        let write = |kind: &str, text: &str| {
            let path = lab.directory().join(format!("{node}-{kind}.pem"));
            std::fs::write(&path, text).unwrap();
            path
        };
        TlsFiles {
            ca: write("ca", &self.pem),
            cert: write("cert", &certificate.pem()),
            key: write("key", &key.serialize_pem()),
            issuer_config: None,
        }
    }
}
