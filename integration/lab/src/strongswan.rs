//! A stock strongSwan peer for route-based IKEv2.
//!
//! It encrypts with the `kernel-libipsec` plugin, so it needs no ESP in the kernel. Its timers and algorithms are
//! strongSwan's defaults. The caller gives [`DEVICE`] its addresses and routes.

use std::fmt::Write as _;
use std::net::IpAddr;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, bail, ensure};

use crate::host::Host;
use crate::process::Process;

/// The device that carries the peer's decrypted packets. Its MTU is 1400.
pub const DEVICE: &str = "ipsec0";
/// The path of strongSwan's IKE daemon.
pub const CHARON: &str = "/usr/lib/ipsec/charon";

const SWANCTL: &str = "/usr/sbin/swanctl";
const LIBIPSEC_PLUGIN: &str = "/usr/lib/ipsec/plugins/libstrongswan-kernel-libipsec.so";

/// Whether the packages that [`StrongSwan`] needs are installed.
pub fn is_installed() -> bool {
    [CHARON, SWANCTL, LIBIPSEC_PLUGIN]
        .iter()
        .all(|it| Path::new(it).is_file())
}

/// The peer's connection. "Local" is the peer's own end.
#[derive(Clone, Debug)]
pub struct Connection {
    /// The other end's address, a list of addresses, or `%any`.
    pub remote_address: String,
    /// The peer's identity. `%any` selects its address.
    pub local_id: String,
    /// The identity that the other end must prove, or `%any`.
    pub remote_id: String,
    /// The pre-shared key. Without one, the peer uses `x509/peer.pem`, `private` and `x509ca` in its directory.
    pub pre_shared_key: Option<String>,
    /// Further lines for the connection's section of swanctl.conf.
    pub ike_settings: String,
    /// Further lines for each child's section. By default, one child selects all traffic.
    pub children: Vec<String>,
}

impl Connection {
    /// A connection to `remote_address` that accepts any identity with the pre-shared `key`.
    pub fn new(remote_address: IpAddr, key: &str) -> Self {
        Self {
            remote_address: remote_address.to_string(),
            local_id: "%any".to_owned(),
            remote_id: "%any".to_owned(),
            pre_shared_key: Some(key.to_owned()),
            ike_settings: String::new(),
            children: vec![String::new()],
        }
    }

    fn swanctl_conf(&self) -> Result<String> {
        let (auth, certs) = match self.pre_shared_key {
            Some(_) => ("psk", ""),
            None => ("pubkey", "certs = peer.pem"),
        };
        let Self {
            remote_address,
            local_id,
            remote_id,
            ike_settings,
            ..
        } = self;
        let mut text = format!(
            "connections {{\n lab {{\n version = 2\n remote_addrs = {remote_address}\n {ike_settings}
             local {{\n auth = {auth}\n id = {local_id:?}\n {certs}\n }}
             remote {{\n auth = {auth}\n id = {remote_id:?}\n }}
             children {{\n"
        );
        let all = "local_ts = 0.0.0.0/0, ::/0\n remote_ts = 0.0.0.0/0, ::/0";
        for (index, settings) in self.children.iter().enumerate() {
            writeln!(text, "child{index} {{\n {all}\n {settings}\n }}")?;
        }
        text += "}\n}\n}\n";
        if let Some(key) = &self.pre_shared_key {
            text += "secrets {\n ike {\n secret = 0x";
            key.bytes().try_for_each(|it| write!(text, "{it:02x}"))?;
            text += "\n}\n}\n";
        }
        Ok(text)
    }
}

/// A running charon, killed on drop. A host can have only one.
#[derive(Debug)]
pub struct StrongSwan {
    directory: PathBuf,
    process: Process,
}

impl StrongSwan {
    /// Starts a responder for `connection` on `host`. Its files go to a new directory in `parent`.
    pub fn start(host: &Host, parent: &Path, connection: &Connection) -> Result<Self> {
        let name = format!("charon-{}", host.name());
        let directory = parent.join(&name);
        std::fs::create_dir_all(&directory)?;
        let socket = directory.join("vici");
        // The priority puts charon's own routes after those of the caller.
        let settings = format!(
            "charon {{
                load = aesni random nonce x509 constraints pubkey pkcs1 pkcs8 pem openssl xcbc hmac kdf gcm \
                    eap-identity eap-mschapv2 kernel-libipsec kernel-netlink socket-default vici
                routing_table_prio = 40000
                filelog {{\n stderr {{\n time_format = %T\n time_add_ms = yes\n }}\n }}
                plugins {{
                    kernel-libipsec {{\n allow_peer_ts = yes\n }}
                    vici {{\n socket = unix://{socket}\n }}
                }}
            }}
            swanctl {{\n load = pem pkcs1 pkcs8 x509 openssl\n socket = unix://{socket}\n }}\n",
            socket = socket.display()
        );
        std::fs::write(directory.join("strongswan.conf"), settings)?;
        // The path of charon's PID file is fixed.
        let script = format!("mount -n -t tmpfs tmpfs /run && exec {CHARON}");
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", &script]);
        command.env("STRONGSWAN_CONF", directory.join("strongswan.conf"));
        let process = Process::start(host, &name, command, &parent.join(format!("{name}.log")))?;
        let mut peer = Self { directory, process };
        for _ in 0..1000 {
            if UnixStream::connect(&socket).is_ok() {
                peer.load(connection)?;
                return Ok(peer);
            }
            if peer.process.try_wait()?.is_some() {
                break;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        bail!("charon did not start:\n{}", peer.process.log_tail(10))
    }

    /// The directory that takes the place of /etc/swanctl.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The daemon's process.
    pub const fn process(&self) -> &Process {
        &self.process
    }

    /// Replaces the connection and its credentials. Existing SAs remain.
    pub fn load(&self, connection: &Connection) -> Result<()> {
        self.load_text(&connection.swanctl_conf()?)
    }

    /// Like [`Self::load`], with the text of a swanctl.conf.
    pub fn load_text(&self, text: &str) -> Result<()> {
        std::fs::write(self.directory.join("swanctl.conf"), text)?;
        self.swanctl(&["--load-all", "--noprompt"]).map(drop)
    }

    /// Negotiates the first child SA, and waits for the result.
    pub fn initiate(&self) -> Result<()> {
        self.swanctl(&["--initiate", "--child", "child0", "--timeout", "30"])
            .map(drop)
    }

    /// The number of child SAs in use.
    pub fn child_sa_count(&self) -> Result<usize> {
        Ok(self.swanctl(&["--list-sas"])?.matches("INSTALLED").count())
    }

    /// Runs swanctl for this daemon, and returns its output.
    pub fn swanctl(&self, arguments: &[&str]) -> Result<String> {
        let output = Command::new(SWANCTL)
            .args(arguments)
            .env("STRONGSWAN_CONF", self.directory.join("strongswan.conf"))
            .env("SWANCTL_DIR", &self.directory)
            .output()?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success(),
            "swanctl {arguments:?} failed:\n{text}{errors}"
        );
        Ok(text)
    }
}
