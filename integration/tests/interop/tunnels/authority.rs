//! A certificate authority as an administrator keeps it with `openssl`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

/// Its files are NAME.pem and NAME.key, and its own name is `ca`.
pub(crate) struct Authority(PathBuf);

impl Authority {
    pub(crate) fn new(directory: &Path) -> Result<Self> {
        let authority = Self(directory.join("authority"));
        std::fs::create_dir(&authority.0)?;
        std::fs::write(authority.0.join("index"), "")?;
        let settings = "[ca]\ndefault_ca=lab\n[lab]\ndatabase=index\ncertificate=ca.pem\nprivate_key=ca.key\ndefault_md=sha256\ndefault_crl_days=1\n[named]\nauthorityKeyIdentifier=keyid\n";
        std::fs::write(authority.0.join("settings"), settings)?;
        authority.request("ca", "-addext basicConstraints=critical,CA:true")?;
        Ok(authority)
    }

    fn openssl(&self, arguments: &str) -> Result<()> {
        let output = Command::new("openssl")
            .args(arguments.split(' '))
            .current_dir(&self.0)
            .output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    }

    fn request(&self, name: &str, options: &str) -> Result<()> {
        self.openssl(&format!(
            "req -x509 -config /dev/null -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /O=Lab/CN={name} \
             -addext subjectKeyIdentifier=hash -out {name}.pem -keyout {name}.key {options}"
        ))
    }

    pub(super) fn issue_for_user(&self, name: &str) -> Result<()> {
        self.request(
            name,
            "-CA ca.pem -CAkey ca.key -addext extendedKeyUsage=clientAuth",
        )
    }

    /// Issues `server`. Its key has the older format that names its algorithm.
    pub(crate) fn issue_for_server(&self, address: impl std::fmt::Display) -> Result<()> {
        let uses = "-addext keyUsage=digitalSignature -addext extendedKeyUsage=serverAuth";
        self.request(
            "server",
            &format!("-CA ca.pem -CAkey ca.key {uses} -addext subjectAltName=IP:{address}"),
        )?;
        self.openssl("ec -in server.key -out server.key")
    }

    /// Revokes a certificate, and writes the list `revoked.pem`. `bare.pem` lacks the ID of the key.
    pub(super) fn revoke(&self, name: &str) -> Result<()> {
        self.openssl(&format!("ca -config settings -revoke {name}.pem"))?;
        self.openssl("ca -config settings -gencrl -out bare.pem")?;
        self.openssl("ca -config settings -gencrl -crlexts named -out revoked.pem")
    }

    pub(crate) fn path(&self, file: &str) -> String {
        self.0.join(file).display().to_string()
    }

    /// Settings below `block` that give each leaf the content of its file.
    pub(crate) fn settings(&self, block: &str, leaves: &[(&str, &str)]) -> Result<String> {
        let line = |(leaf, file): &(&str, &str)| {
            let text = std::fs::read_to_string(self.0.join(file))?;
            Ok(format!("{block} {leaf} {:?}\n", text.replace('\n', "")))
        };
        leaves.iter().map(line).collect()
    }
}
