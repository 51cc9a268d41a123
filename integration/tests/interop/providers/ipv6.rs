//! An IPv6 provider: radvd advertises its router, and Kea delegates prefixes, which a hook routes to their clients.

use std::fs;
use std::net::Ipv6Addr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use integration::{packages, wait};
use ipnet::Ipv6Net;
use lab::host::Host;
use lab::process::Process;
use serde_json::{Value, json};

use crate::gateway::run_on_host;

/// How the provider gives its customer's uplink an address.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum UplinkAddressing {
    Slaac,
    /// By DHCP, with the host number `::1000`.
    Dhcp,
    LinkLocalOnly,
}

#[derive(Clone, Debug)]
pub(crate) struct Ipv6ProviderOptions {
    /// The only prefix that the provider delegates.
    pub(crate) prefix: Ipv6Net,
    /// The /64 of the link.
    pub(crate) link: Ipv6Net,
    pub(crate) addressing: UplinkAddressing,
    /// T1. T2 is twice as long.
    pub(crate) renewal_s: u32,
    /// The preferred and valid lifetime of leases.
    pub(crate) lifetime_s: u32,
    /// The resolver that DHCP names.
    pub(crate) resolver: Option<Ipv6Addr>,
    pub(crate) mtu: Option<u16>,
}

impl Ipv6ProviderOptions {
    /// A provider that delegates `prefix` for an hour, and offers SLAAC in the WAN subnet of the lab's pair.
    pub(crate) const fn new(prefix: Ipv6Net) -> Self {
        Self {
            prefix,
            link: Ipv6Net::new_assert(Ipv6Addr::new(0x2001, 0xdb8, 2, 0, 0, 0, 0, 0), 64),
            addressing: UplinkAddressing::Slaac,
            renewal_s: 1_200,
            lifetime_s: 3_600,
            resolver: None,
            mtu: None,
        }
    }
}

/// A Reply in which Kea has delegated a prefix or extended its lease.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Grant {
    /// `REQUEST`, `RENEW` or `REBIND`.
    pub(crate) request: String,
    pub(crate) prefix: Ipv6Net,
    pub(crate) duid: String,
    pub(crate) link_local: Ipv6Addr,
}

/// The daemons of a provider. Methods that take a host need the one that it was started on.
pub(crate) struct Ipv6Provider {
    options: Ipv6ProviderOptions,
    device: String,
    home: PathBuf,
    radvd: Option<Process>,
    kea: Option<Process>,
}

impl Ipv6Provider {
    /// Serves `device` of `host`, which needs only a link-local address. The files go below `directory`.
    pub(crate) fn start(
        host: &Host,
        device: &str,
        directory: &Path,
        options: Ipv6ProviderOptions,
    ) -> Result<Self> {
        let home = directory.join(format!("ipv6-provider-{}-{device}", host.name()));
        fs::create_dir_all(&home)?;
        fs::write(home.join("grants"), "")?;
        fs::write(home.join("hook"), include_str!("kea-hook.sh"))?;
        fs::set_permissions(home.join("hook"), fs::Permissions::from_mode(0o755))?;
        host.run(|| fs::write("/proc/sys/net/ipv6/conf/all/forwarding", "1"))??;
        wait::until_true("the provider's link-local address", || {
            let show = format!("ip -6 address show dev {device} scope link -tentative");
            Ok(run_on_host(host, &show)?.contains("fe80:"))
        })?;
        if options.addressing != UplinkAddressing::LinkLocalOnly {
            run_on_host(
                host,
                &format!("ip -6 route replace {} dev {device}", options.link),
            )?;
        }
        let mut provider = Self {
            options,
            device: device.to_owned(),
            home,
            radvd: None,
            kea: None,
        };
        provider.start_dhcp(host)?;
        provider.start_advertising(host)?;
        Ok(provider)
    }

    /// Starts Kea with the leases of its last run.
    pub(crate) fn start_dhcp(&mut self, host: &Host) -> Result<()> {
        self.stop_dhcp();
        self.remove_files(&["kea.log", "kea.kea-dhcp6.pid"])?;
        let settings = self.home.join("kea.conf");
        fs::write(&settings, self.kea_settings()?.to_string())?;
        let mut command = Command::new(packages::find_program("kea-dhcp6")?);
        command
            .env("KEA_PIDFILE_DIR", &self.home)
            .env("KEA_LOCKFILE_DIR", "none");
        command.arg("-c").arg(settings);
        let kea = Process::start(host, "kea-dhcp6", command, &self.home.join("kea.log"))?;
        wait::until_true("Kea to start", || {
            let log = kea.log_tail(100);
            ensure!(log.contains("DHCP6_STARTED"), "{log}");
            Ok(true)
        })?;
        self.kea = Some(kea);
        Ok(())
    }

    /// Kills Kea. The routes to its clients stay.
    pub(crate) fn stop_dhcp(&mut self) {
        self.kea = None;
    }

    pub(crate) fn start_advertising(&mut self, host: &Host) -> Result<()> {
        self.radvd = None;
        self.remove_files(&["radvd.pid"])?;
        let settings = self.home.join("radvd.conf");
        fs::write(&settings, self.radvd_settings())?;
        fs::set_permissions(&settings, fs::Permissions::from_mode(0o600))?;
        let mut command = Command::new(packages::find_program("radvd")?);
        command
            .args(["--nodaemon", "--logmethod", "stderr", "--config"])
            .arg(settings);
        command.arg("--pidfile").arg(self.home.join("radvd.pid"));
        self.radvd = Some(Process::start(
            host,
            "radvd",
            command,
            &self.home.join("radvd.log"),
        )?);
        Ok(())
    }

    /// Stops radvd, whose last advertisement has a router lifetime of zero.
    pub(crate) fn withdraw_router(&mut self) -> Result<()> {
        let mut radvd = self.radvd.take().context("radvd is not running")?;
        radvd.terminate()?;
        radvd.wait()?;
        Ok(())
    }

    /// Forgets all leases and their routes, and delegates `prefix` from now on. A client learns this with its next message.
    pub(crate) fn change_prefix(&mut self, host: &Host, prefix: Ipv6Net) -> Result<()> {
        self.stop_dhcp();
        self.remove_files(&["leases"])?;
        run_on_host(
            host,
            &format!("ip -6 route flush exact {}", self.options.prefix),
        )?;
        self.options.prefix = prefix;
        self.start_dhcp(host)
    }

    /// All grants so far, the oldest first. Each is listed once its route exists.
    pub(crate) fn grants(&self) -> Result<Vec<Grant>> {
        let parse = |line: &str| {
            let [request, prefix, duid, link_local] = line.split(' ').collect::<Vec<_>>()[..]
            else {
                bail!("invalid grant: {line}");
            };
            Ok(Grant {
                request: request.to_owned(),
                prefix: prefix.parse()?,
                duid: duid.to_owned(),
                link_local: link_local.parse()?,
            })
        };
        fs::read_to_string(self.home.join("grants"))?
            .lines()
            .map(parse)
            .collect()
    }

    /// Waits until the current prefix is delegated and routed.
    pub(crate) fn wait_for_delegation(&self) -> Result<Grant> {
        let last = || {
            Ok(self
                .grants()?
                .pop()
                .filter(|it| it.prefix == self.options.prefix))
        };
        wait::until("a delegation", last).with_context(|| self.log_tail())
    }

    pub(crate) fn log_tail(&self) -> String {
        self.radvd
            .iter()
            .chain(&self.kea)
            .map(|it| it.log_tail(20))
            .collect()
    }

    fn remove_files(&self, names: &[&str]) -> Result<()> {
        let paths = names.iter().map(|it| self.home.join(it));
        Ok(paths
            .filter(|it| it.exists())
            .try_for_each(fs::remove_file)?)
    }

    fn radvd_settings(&self) -> String {
        let Ipv6ProviderOptions { link, mtu, .. } = self.options;
        let addressing = match self.options.addressing {
            UplinkAddressing::Slaac => format!("AdvOtherConfigFlag on; prefix {link} {{}};"),
            UplinkAddressing::Dhcp => "AdvManagedFlag on;".to_owned(),
            UplinkAddressing::LinkLocalOnly => String::new(),
        };
        let (device, mtu) = (&self.device, mtu.unwrap_or(0));
        format!("interface {device} {{ AdvSendAdvert on; AdvLinkMTU {mtu}; {addressing} }};\n")
    }

    fn kea_settings(&self) -> Result<Value> {
        let (options, prefix) = (&self.options, self.options.prefix);
        let address = Ipv6Addr::from_bits(options.link.network().to_bits() | 0x1000);
        let pool = json!({ "pool": format!("{address}/128") });
        let pool = (options.addressing == UplinkAddressing::Dhcp).then_some(pool);
        let resolver = options
            .resolver
            .map(|it| json!({ "name": "dns-servers", "data": it }));
        let library = format!(
            "/usr/lib/{}-linux-gnu/kea/hooks/libdhcp_run_script.so",
            std::env::consts::ARCH
        );
        ensure!(Path::new(&library).exists(), "{library} is missing");
        Ok(json!({ "Dhcp6": {
            "interfaces-config": {
                "interfaces": [self.device],
                "service-sockets-max-retries": 100,
                "service-sockets-retry-wait-time": 200,
            },
            "data-directory": self.home,
            "server-id": { "type": "EN", "enterprise-id": 32_473, "identifier": "01020304", "persist": false },
            "lease-database": { "type": "memfile", "name": self.home.join("leases"), "lfc-interval": 0 },
            "hooks-libraries": [{ "library": library, "parameters": { "name": self.home.join("hook") } }],
            "renew-timer": options.renewal_s,
            "rebind-timer": 2 * options.renewal_s,
            "preferred-lifetime": options.lifetime_s,
            "valid-lifetime": options.lifetime_s,
            "option-data": resolver.as_slice(),
            "subnet6": [{
                "id": 1,
                "subnet": options.link,
                "interface": self.device,
                "pools": pool.as_slice(),
                "pd-pools": [{
                    "prefix": prefix.network(),
                    "prefix-len": prefix.prefix_len(),
                    "delegated-len": prefix.prefix_len(),
                }],
            }],
        }}))
    }
}
