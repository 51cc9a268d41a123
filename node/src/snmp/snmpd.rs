//! The namespaces, configuration file and command line of snmpd.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use config::bootstrap::Bootstrap;
use config::valid::{Snmp, SnmpAuthentication, SnmpUser};
use context::identity::NodeIdentity;
use data_encoding::HEXLOWER;
use identity::MIN_PLAUSIBLE_CLOCK_UNIX_S;
use netlink::Connection;
use nix::mount::{MsFlags, mount};
use runtime::daemon::{DaemonPolicy, Namespace, mount_tmpfs};
use runtime::files::{self, ReadAccess};
use telemetry::snmp::{SHA1, SHA256, SHA512, master_key_hex};
use tokio::process::Command;

pub(super) const AGENTX_SOCKET: &str = "/run/agentx";
const CONFIGURATION_FILE: &str = "/run/snmpd.conf";
const TCP_WRAPPERS_DENY_FILE: &str = "/etc/hosts.deny";
/// snmpd loads only access control, users and its own statistics. The other modules describe the machine or run programs.
const MODULES: &str = "vacm_conf,usmConf,snmpEngine,usmStats";
/// Net-SNMP's enterprise number, and the format "octets" (RFC 3411 §5).
const ENGINE_ID_PREFIX: &str = "80001f8805";
const NOBODY_ID: &str = "65534";

pub(super) const SUPERVISOR_POLICY: DaemonPolicy = DaemonPolicy {
    max_restart_delay: Duration::from_secs(5),
    log_filter: |line| {
        Some(if line.starts_with("Created directory") {
            ""
        } else {
            line
        })
    },
    is_warning: |line| line.contains("Error") || line.contains("Warning"),
    log_failure: |message, again_in| tracing::warn!(?again_in, "{message}"),
};

/// What snmpd needs on this node, apart from the configuration.
#[derive(Clone)]
pub(super) struct Installation {
    program: PathBuf,
    boots_file: PathBuf,
    /// The SNMPv3 engine ID in hexadecimal. It differs between the nodes, and survives the replacement of a machine.
    engine_id: String,
}

impl Installation {
    pub(super) fn new(bootstrap: &Bootstrap, site: &NodeIdentity) -> Self {
        let name = format!("{} {} {}", bootstrap.cluster_name, site.router, site.node);
        let hash = identity::fingerprint(name.as_bytes()).0;
        Self {
            program: bootstrap.snmpd_program.clone(),
            boots_file: bootstrap.data_directory.join("snmp-engine-boots"),
            engine_id: [ENGINE_ID_PREFIX, &HEXLOWER.encode(hash.split_at(12).0)].concat(),
        }
    }

    pub(super) fn check_program(&self) -> io::Result<()> {
        if self.program.is_file() {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "{} is missing; install the package snmpd",
            self.program.display()
        )))
    }

    /// Writes snmpd's files, and returns its command. Call it only inside new namespaces.
    pub(super) fn prepare(&self, settings: &Snmp, unix_s: u64) -> io::Result<Command> {
        let text = configuration_text(
            settings,
            &self.engine_id,
            count_boot(&self.boots_file, unix_s),
        );
        mount_tmpfs("/run", "mode=755")?;
        files::create_new(Path::new(CONFIGURATION_FILE), &text, ReadAccess::Owner)
            .map_err(io::Error::other)?;
        // The machine's TCP wrappers would judge the relay's addresses instead of the poller's.
        if Path::new(TCP_WRAPPERS_DENY_FILE).exists() {
            mount(
                Some("/dev/null"),
                TCP_WRAPPERS_DENY_FILE,
                None::<&str>,
                MsFlags::MS_BIND,
                None::<&str>,
            )?;
        }
        let mut command = Command::new(&self.program);
        command.env_clear().envs([
            ("MIBS", ""),
            ("MIBDIRS", ""),
            ("SNMP_PERSISTENT_DIR", "/run/snmp"),
        ]);
        command.args(["-f", "-Le", "-C", "-c", CONFIGURATION_FILE, "-I", MODULES]);
        // An unprivileged user namespace has no other user.
        if !std::fs::read("/proc/self/setgroups").is_ok_and(|it| it.starts_with(b"deny")) {
            command.args(["-u", NOBODY_ID, "-g", NOBODY_ID]);
        }
        Ok(command)
    }
}

pub(super) async fn create_namespace() -> io::Result<Namespace> {
    let namespace = Namespace::new("snmp-namespace").await?;
    let netlink = namespace.run(Connection::open).await?;
    netlink.set_loopback_up().await?;
    Ok(namespace)
}

/// Returns the next `snmpEngineBoots`. Pollers refuse a value that has fallen (RFC 3414 §3.2), so it also follows the
/// date in minutes, which covers a lost or unwritable file.
fn count_boot(file: &Path, unix_s: u64) -> u64 {
    let stored = files::read(file)
        .ok()
        .and_then(|it| it.trim().parse::<u32>().ok());
    let minutes = unix_s.saturating_sub(MIN_PLAUSIBLE_CLOCK_UNIX_S) / 60;
    let boots = minutes.max(u64::from(stored.unwrap_or(0)) + 1);
    if let Err(error) = files::replace_unless_hung(file, &format!("{boots}\n"), ReadAccess::Owner) {
        tracing::warn!(%error, "cannot store the boot count of SNMP");
    }
    boots
}

/// The only free text in the file is the community, which is quoted. Passwords appear as keys in hexadecimal.
fn configuration_text(settings: &Snmp, engine_id: &str, boots: u64) -> String {
    let port = Snmp::PORT;
    let fixed = format!(
        "agentaddress udp:127.0.0.1:{port}
master agentx
agentXSocket {AGENTX_SOCKET}
dontLogTCPWrappersConnects yes
exactEngineID 0x{engine_id}
oldEngineID 0x{engine_id}
engineBoots {boots}
view all included .1
access communities \"\" v2c noauth exact all none none
access users \"\" usm priv exact all none none
"
    );
    let community = settings.community.iter().map(|it| {
        let escaped = it.0.replace('\\', "\\\\").replace('"', "\\\"");
        format!("com2sec community default \"{escaped}\"\ngroup communities v2c community\n")
    });
    std::iter::once(fixed)
        .chain(community)
        .chain(settings.users.iter().map(user_lines))
        .collect()
}

fn user_lines(user: &SnmpUser) -> String {
    let (protocol, algorithm) = match user.authentication {
        SnmpAuthentication::Sha1 => ("SHA", &SHA1),
        SnmpAuthentication::Sha256 => ("SHA-256", &SHA256),
        SnmpAuthentication::Sha512 => ("SHA-512", &SHA512),
    };
    let [authentication, privacy] = [&user.authentication_password, &user.privacy_password]
        .map(|it| master_key_hex(algorithm, &it.0));
    let name = &user.name;
    format!(
        "createUser {name} {protocol} -m 0x{authentication} AES -m 0x{privacy}\ngroup users usm {name}\n"
    )
}

#[cfg(test)]
mod tests {
    use config::valid::Secret;

    use super::*;

    #[test]
    fn configured_text_reaches_the_file_only_as_the_quoted_community() {
        let text = r#"marker\" .1"#;
        let secret = || Secret(text.to_owned());
        let user = SnmpUser {
            name: "poller".into(),
            authentication: SnmpAuthentication::Sha256,
            authentication_password: secret(),
            privacy_password: secret(),
        };
        let settings = Snmp {
            community: Some(secret()),
            contact: text.to_owned(),
            location: text.to_owned(),
            users: vec![user],
        };
        let file = configuration_text(&settings, "80", 1);
        let lines: Vec<_> = file.lines().filter(|it| it.contains("marker")).collect();
        assert_eq!(lines, [r#"com2sec community default "marker\\\" .1""#]);
        assert!(!configuration_text(&Snmp::default(), "80", 1).contains("com2sec"));
    }

    #[test]
    fn boot_count_rises_despite_an_unset_clock_or_a_lost_file() {
        let directory = tempfile::tempdir().unwrap();
        let (file, now) = (
            directory.path().join("boots"),
            MIN_PLAUSIBLE_CLOCK_UNIX_S + 6_000,
        );
        assert_eq!(
            [now, now, 0].map(|it| count_boot(&file, it)),
            [100, 101, 102]
        );
        std::fs::remove_file(&file).unwrap();
        assert_eq!(count_boot(&file, now + 600), 110);
    }
}
