//! The settings of a new IKEv2 or OpenVPN server, with a certificate from an authority of its own.

use std::error::Error;

use config::Entry;
use config::schema::openvpn::{OPENVPN_SERVER, OPENVPN_TLS_KEY};
use config::schema::remote_access::{SERVER_CERTIFICATE, SERVER_ISSUER, SERVER_KEY};
use data_encoding::{BASE64, HEXLOWER};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose,
};

use rsa::pkcs8::EncodePrivateKey as _;

use crate::Site;

/// Windows verifies only an RSA signature, unless its proposals name an elliptic curve of the same size.
const RSA_BITS: usize = 2_048;
/// A new certificate needs a new profile on every device, so it does not expire within the life of a router.
const VALID_YEARS: [i32; 2] = [2025, 2049];

/// Gives `server` its keys, and a certificate for `host`.
pub(super) fn add_credentials(
    site: &mut Site<'_>,
    server: &Entry,
    host: &str,
) -> Result<(), String> {
    let values =
        generate(host).map_err(|error| format!("cannot make a certificate for {host}: {error}"))?;
    for (leaf, der) in [&SERVER_CERTIFICATE, &SERVER_KEY, &SERVER_ISSUER]
        .into_iter()
        .zip(values)
    {
        site.set(server, leaf, [BASE64.encode(&der)]);
    }
    if server.is(&OPENVPN_SERVER) {
        site.set(
            server,
            &OPENVPN_TLS_KEY,
            [HEXLOWER.encode(&rand::random::<[u8; 256]>())],
        );
    }
    Ok(())
}

/// The certificate, its key and its issuer. Devices trust the issuer for any name, so its key is not kept.
fn generate(host: &str) -> Result<[Vec<u8>; 3], Box<dyn Error>> {
    let new_key = || -> Result<_, Box<dyn Error>> {
        Ok(KeyPair::try_from(
            rsa::PrivateKey::new(&mut rand::rng(), RSA_BITS)?
                .to_pkcs8_der()?
                .as_bytes(),
        )?)
    };
    let params = |names: &[String], common_name: String| -> Result<_, rcgen::Error> {
        let mut params = CertificateParams::new(names)?;
        params
            .distinguished_name
            .push(DnType::CommonName, common_name);
        [params.not_before, params.not_after] =
            VALID_YEARS.map(|it| rcgen::date_time_ymd(it, 1, 1));
        Ok(params)
    };
    let mut authority = params(
        &[],
        format!("Tandem VPN authority {:08x}", rand::random::<u32>()),
    )?;
    (authority.is_ca, authority.key_usages) = (
        IsCa::Ca(BasicConstraints::Constrained(0)),
        vec![KeyUsagePurpose::KeyCertSign],
    );
    let authority = CertifiedIssuer::self_signed(authority, new_key()?)?;

    let mut server = params(&[host.to_owned()], format!("{host:.64}"))?;
    server.key_usages = vec![
        KeyUsagePurpose::DigitalSignature,
        KeyUsagePurpose::KeyEncipherment,
    ];
    server.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    (server.is_ca, server.use_authority_key_identifier_extension) = (IsCa::ExplicitNoCa, true);
    let key = new_key()?;
    Ok([
        server.signed_by(&key, &authority)?.der().to_vec(),
        key.serialize_der(),
        authority.der().to_vec(),
    ])
}
