//! Pre-shared keys, identities and certificates.

use std::path::Path;

use anyhow::{Result, ensure};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::strongswan::Connection;
use lab::topology::Side;
use lab::topology::pair_witness::WAN_ADDRESS;

use super::branch::{
    Branch, daemons, default_tunnel, ipsec_settings, start, stock_connection, tunnel_settings,
    wait_for_detail,
};
use crate::tunnels::topology::{Site, remote_address, run_on_host};

pub(super) fn ipsec_keeps_keys_and_identities_as_text(sandbox: &Sandbox) -> Result<()> {
    const MARKER: &str = "k7Qp2Zr9";
    let key = format!(r#"0x41" }} }} include {MARKER} # \n ' $(id) %s {{"#);
    let id = r#"a" } local { # \ %s"#;
    let (site, branch) = start(sandbox, &stock_connection(), &default_tunnel(1))?;
    site.wait_for_peer("branch1", "up")?;
    let ids = daemons(&site, site.pair.active)?;

    site.commit(&ipsec_settings(
        1,
        &format!("pre-shared-key {key:?}\nlocal-id {id:?}"),
    ))?;
    site.wait_for_peer("branch1", "wrong key")?;
    branch.wait_for_child_sas(0)?;
    ensure!(branch.charon.initiate().is_err(), "the old key still works");
    branch.charon.load(&Connection {
        remote_id: id.to_owned(),
        ..Connection::new(WAN_ADDRESS.into(), &key)
    })?;
    branch.check_transfers(&site)?;
    ensure!(daemons(&site, site.pair.active)? == ids);

    for leaf in ["pre-shared-key", "local-id", "remote-id", "esp-proposal"] {
        let setting = ipsec_settings(1, &format!(r#"{leaf} "aes256gcm16\n}} {MARKER}""#));
        ensure!(site.commit(&setting).is_err(), "{leaf} accepted a newline");
    }
    for side in Side::BOTH {
        let process = Path::new("/proc").join(daemons(&site, side)?.concat());
        let mut files = vec![process.join("cmdline"), process.join("environ")];
        for entry in process.join("root/run").read_dir()? {
            files.push(entry?.path());
        }
        let mut text = site.pair.log_tail(Member::Node(side), usize::MAX);
        for file in files.iter().filter(|it| it.is_file()) {
            text += &String::from_utf8_lossy(&std::fs::read(file)?);
        }
        for view in ["tunnels", "config", "events"] {
            text += &site.pair.show(side, view)?.to_string();
        }
        ensure!(
            text.contains("retransmit_tries"),
            "charon's file was not read"
        );
        ensure!(
            !text.contains(&format!("include {MARKER}")),
            "the key is visible"
        );
    }
    Ok(())
}

/// Creates NAME.pem and NAME.key, and returns their texts.
fn issue(site: &Site, name: &str, algorithm: &str, issuer: Option<&str>) -> Result<[String; 2]> {
    let directory = site.pair.directory().display();
    let [certificate, key] = ["pem", "key"].map(|it| format!("{directory}/{name}.{it}"));
    let signer = issuer.map(|it| format!("-CA {directory}/{it}.pem -CAkey {directory}/{it}.key"));
    let command = format!(
        "openssl req -x509 -config /dev/null -newkey {algorithm} -noenc -subj /O=Lab/CN={name} \
         -addext basicConstraints=critical,CA:{} -addext subjectKeyIdentifier=hash -out {certificate} -keyout {key} {}",
        name.ends_with("-ca"),
        signer.unwrap_or_default()
    );
    run_on_host(site.client(), &command)?;
    Ok([
        std::fs::read_to_string(certificate)?,
        std::fs::read_to_string(key)?,
    ])
}

pub(super) fn ipsec_authenticates_with_certificates(sandbox: &Sandbox) -> Result<()> {
    const ECDSA: &str = "ec -pkeyopt ec_paramgen_curve:P-256";
    let mut site = Site::start(sandbox, "")?;
    let branch = Branch::add(&site, 1, &stock_connection())?;
    let [root, _] = issue(&site, "root-ca", "rsa:2048", None)?;
    let [intermediate, _] = issue(&site, "intermediate-ca", "rsa:2048", Some("root-ca"))?;
    let [other_root, _] = issue(&site, "other-ca", ECDSA, None)?;
    let [certificate, key] = issue(&site, "peer", "rsa:2048", Some("other-ca"))?;
    for (name, text) in [("x509ca", &root), ("x509", &certificate), ("private", &key)] {
        let directory = branch.charon.directory().join(name);
        std::fs::create_dir_all(&directory)?;
        std::fs::write(directory.join("peer.pem"), text)?;
    }
    let local_id = "O=Lab, CN=peer".to_owned();
    branch.charon.load(&Connection {
        local_id,
        pre_shared_key: None,
        ..stock_connection()
    })?;

    let leaf = |name: &str, pem: &str| format!("{name} {:?}\n", pem.replace('\n', ""));
    let new_identity = |algorithm| -> Result<String> {
        let [certificate, key] = issue(&site, "pair", algorithm, Some("intermediate-ca"))?;
        Ok(leaf("certificate", &certificate) + &leaf("private-key", &key))
    };
    let ipsec = [
        format!(
            "remote-address {}\nremote-id \"O=Lab, CN=peer\"\n",
            remote_address(1)
        ),
        new_identity("rsa:2048")?,
        leaf("ca-certificate", &root),
        leaf("ca-certificate", &intermediate),
    ];
    site.commit(&tunnel_settings(1, &ipsec.concat()))?;
    wait_for_detail(&site, "wrong key", "no ca-certificate has signed")?;
    site.commit(&ipsec_settings(1, &leaf("ca-certificate", &other_root)))?;
    branch.check_transfers(&site)?;
    for algorithm in ["ed25519", ECDSA] {
        site.commit(&ipsec_settings(1, &leaf("private-key", &key)))?;
        wait_for_detail(&site, "wrong key", "does not match the certificate")?;
        site.commit(&ipsec_settings(1, &new_identity(algorithm)?))?;
        site.wait_for_peer("branch1", "up")?;
    }
    site.fail_active_node()?;
    branch.check_transfers(&site)?;
    branch.wait_for_child_sas(1)
}
