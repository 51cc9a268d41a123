//! keepalived as another router on the LAN.

use std::process::Command;

use anyhow::{Result, ensure};
use integration::Pair;
use integration::packages::program;
use lab::host::Host;
use lab::process::Process;
use lab::topology::pair_witness::{LAN_GATEWAY, LAN_GATEWAY_V6};

use super::{LINK_LOCAL, OTHER, Router, own, plug_in};

/// keepalived in a host of its own.
pub(crate) struct Keepalived {
    process: Process,
    speech: Speech,
    _host: Host,
}

/// Which VRRP it speaks.
#[derive(Clone, Copy, Debug)]
pub(super) enum Speech {
    /// RFC 3768: IPv4 alone, and whole seconds.
    VersionTwo,
    /// RFC 5798 and 9568.
    Multicast,
    /// The same, to each node.
    Unicast,
}

impl Keepalived {
    pub(super) fn speaking(speech: Speech, pair: &Pair, priority: u8) -> Result<Self> {
        let name = format!("other{priority}");
        let host = plug_in(pair, &name)?;
        let home = pair.directory().join(&name);
        std::fs::create_dir_all(&home)?;
        let file = home.join("keepalived.conf");
        std::fs::write(&file, configuration(speech, priority))?;
        let mut command = Command::new(program("keepalived")?);
        command.arg("--use-file").arg(&file);
        command.arg("--pid").arg(home.join("pid"));
        command.arg("--vrrp_pid").arg(home.join("vrrp.pid"));
        command.args([
            "--dont-fork",
            "--vrrp",
            "--log-console",
            "--log-detail",
            "--no-syslog",
        ]);
        let process = Process::start(&host, &name, command, &home.join("log"))?;
        Ok(Self {
            process,
            speech,
            _host: host,
        })
    }
}

impl Router for Keepalived {
    fn start(pair: &Pair, priority: u8) -> Result<Self> {
        Self::speaking(Speech::Multicast, pair, priority)
    }

    fn is(&self, state: &str) -> Result<()> {
        let instances: &[_] = match self.speech {
            Speech::VersionTwo => &["lan4"],
            Speech::Multicast | Speech::Unicast => &["lan4", "lan6"],
        };
        let log = self.process.last_words(1_000);
        for instance in instances {
            let entering = format!("({instance}) Entering ");
            let last = log.lines().rfind(|line| line.contains(&entering));
            ensure!(
                last.is_some_and(|line| line.contains(&state.to_uppercase())),
                "{log}"
            );
        }
        Ok(())
    }

    fn process(&self) -> &Process {
        &self.process
    }
}

/// The start delay gives its sockets the time to hear us before it judges that nobody is there.
fn configuration(speech: Speech, priority: u8) -> String {
    let instance = |name: &str, interval: &str, addresses: &str, more: &str| {
        format!(
            "vrrp_instance {name} {{
    state BACKUP
    interface lan0
    virtual_router_id 10
    priority {priority}
    advert_int {interval}
    virtual_ipaddress {{
        {addresses}
    }}
    {more}
}}
"
        )
    };
    let v4 = format!("{LAN_GATEWAY}/24");
    let v6 = format!("{LINK_LOCAL}/64\n        {LAN_GATEWAY_V6}/64");
    let both = |four: &str, six: &str| {
        instance("lan4", "0.1", &v4, four) + &instance("lan6", "0.1", &v6, six)
    };
    let (number, instances) = match speech {
        Speech::VersionTwo => (2, instance("lan4", "1", &v4, "")),
        Speech::Multicast => (3, both("", "")),
        Speech::Unicast => {
            let [[a4, a6], [b4, b6], [own4, own6]] = [2, 3, OTHER].map(own);
            let peers = |own, a, b| {
                format!("unicast_ttl 255\nunicast_src_ip {own}\nunicast_peer {{\n{a}\n{b}\n}}")
            };
            (3, both(&peers(own4, a4, b4), &peers(own6, a6, b6)))
        }
    };
    format!(
        "global_defs {{
    router_id other
    vrrp_version {number}
    vrrp_startup_delay 1
}}
{instances}"
    )
}
