//! BIND as a resolver that is reached by TLS, with the signed zone `example`.
//!
//! `www`, `forged` and `clock` have the address 203.0.113.80, but the signatures of the last two do not match it. Every other
//! name in the zone has 198.18.200.1, and no name outside it exists.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use integration::packages;
use lab::host::Host;
use lab::process::Process;

/// Writes the zones and BIND's configuration, and prints the DS record.
const SIGN_ZONE: &str = r#"set -e
printf '%s\n' '$TTL 60' '@ SOA ns root 1 60 60 60 60' '@ NS ns' 'ns A 203.0.113.10' | tee root >zone
printf '%s\n' 'www A 203.0.113.80' 'forged A 203.0.113.66' 'clock A 203.0.113.66' '* A 198.18.200.1' >>zone
key=$(dnssec-keygen -q -a ECDSAP256SHA256 -f KSK example)
dnssec-signzone -q -S -z -o example zone >/dev/null
sed -i s/203.0.113.66/203.0.113.80/ zone.signed
openssl req -x509 -config /dev/null -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=dns.example \
    -addext subjectAltName=DNS:dns.example -out tls.pem -keyout tls.key 2>/dev/null
cat >named.conf <<END
tls lab { cert-file "$PWD/tls.pem"; key-file "$PWD/tls.key"; };
controls { };
options { directory "$PWD"; pid-file none; session-keyfile none; dnssec-validation no; allow-recursion { any; };
    minimal-responses yes; notify no; listen-on port 853 tls lab { any; }; listen-on-v6 { none; }; };
zone "." { type primary; file "root"; };
zone "example" { type primary; file "zone.signed"; };
END
dnssec-dsfromkey -2 "$key" | awk '{ print "example," $4 "," $5 "," $6 "," $7 }'
"#;

pub(crate) struct SignedResolver {
    /// The lines below `config authority` that make the router use this resolver, and validate its answers.
    pub(crate) settings: String,
    _named: Process,
}

impl SignedResolver {
    /// Starts the resolver on `host`, which has `address`.
    pub(crate) fn start(host: &Host, directory: &Path, address: Ipv4Addr) -> Result<Self> {
        let home = directory.join("named");
        std::fs::create_dir(&home)?;
        let signed = Command::new("sh")
            .args(["-c", SIGN_ZONE])
            .current_dir(&home)
            .output()?;
        ensure!(signed.status.success(), "{signed:?}");
        let mut named = Command::new(packages::find_program("named")?);
        named
            .args(["-g", "-n", "1", "-c"])
            .arg(home.join("named.conf"));
        let server = format!("router pair dns tls-server {address}");
        let certificate = std::fs::read_to_string(home.join("tls.pem"))?.replace('\n', "");
        Ok(Self {
            settings: format!(
                "{server} host-name dns.example\n{server} ca-certificate {certificate:?}\n\
                 router pair dns dnssec true\nrouter pair dns trust-anchor {}",
                String::from_utf8(signed.stdout)?
            ),
            _named: Process::start(host, "named", named, &directory.join("named.log"))?,
        })
    }
}
