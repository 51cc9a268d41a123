//! SVR topology: the pair is a branch that reaches its peer, a hub, over two provider paths.
//!
//! ```text
//! client ── [ a, b ] ── wan0 [ provider ] net0 ═══ 198.51.100.2 [ hub ] lan0 ═══ 198.19.0.10 server
//!        203.0.113.1      .10             net1 ═══ 198.19.1.2
//! ```
//! The provider has no route to either site: only traffic between waypoints gets through.

use std::fmt::Write as _;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::pair_witness::{SERVER, SERVER_V6, WAN_ADDRESS, WAN_ADDRESS_V6, ip_prefix};
use super::{PairNetwork, Side};
use crate::cluster::Member;
use crate::host::Host;
use crate::link::DirectLink;
use crate::observe::ShowClient;
use crate::site::{HostSpec, Instance, RouterSpec, SiteSpec};

/// The IPv4 address of the file server behind the hub.
pub const FILE_SERVER: Ipv4Addr = Ipv4Addr::new(198, 19, 0, 10);
/// The IPv6 address of the file server behind the hub.
pub const FILE_SERVER_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 4, 0, 0, 0, 0, 0x10);
/// The provider's IPv4 address on the first of the two SVR paths between branch and hub.
pub const FIRST_PATH_ISP_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 1);
/// Rules for `nft -f` that make the provider masquerade the branch router's traffic on the first SVR path.
pub const NAT_RULES: &str = "table ip provider {\n chain out {\n  type nat hook postrouting priority 100\n  \
    oifname net0 masquerade fully-random\n }\n chain through {\n  type filter hook forward priority 0\n  ct state invalid drop\n }\n}\n";

/// SVR options that vary between lab setups.
#[derive(Clone, Copy, Debug)]
pub struct SvrOptions {
    /// The value of `session-recovery-detection mode`. The timeout is one second.
    pub session_recovery_detection: &'static str,
    /// The address at which the hub expects the branch router on the first SVR path.
    pub branch_address_seen_by_hub: Ipv4Addr,
    /// The BFD transmit and receive interval.
    pub bfd_interval_ms: u32,
    /// The value of `session-resiliency` in the service policy.
    pub session_resiliency_mode: &'static str,
    /// Whether the service has a `security` policy, which encrypts its payload.
    pub encrypted: bool,
    /// Whether the routers authenticate with key pairs instead of the shared key.
    pub uses_key_pairs: bool,
}

impl Default for SvrOptions {
    fn default() -> Self {
        Self {
            session_recovery_detection: "packet-based",
            branch_address_seen_by_hub: WAN_ADDRESS,
            bfd_interval_ms: 1_000,
            session_resiliency_mode: "failover",
            encrypted: false,
            uses_key_pairs: false,
        }
    }
}

/// The hub router of the SVR topology: its host, its process and the server behind it.
#[derive(Debug)]
pub struct Hub {
    /// The hub's only node. Its host has `net0`, `net1` and `lan0`, all without addresses.
    pub node: Instance,
    /// The file server, with `lan0`, [`FILE_SERVER`] and [`FILE_SERVER_V6`].
    pub server: Host,
    /// The link between hub and provider on the first SVR path.
    pub first_svr_path_link: DirectLink,
}

impl Hub {
    /// Builds the hub's hosts and files without starting a process. The server host of `network` becomes the provider
    /// between branch and hub. The hub's files are in the subdirectory `hub` of `directory`.
    pub fn build(
        network: &PairNetwork,
        program: &Path,
        directory: &Path,
        options: SvrOptions,
    ) -> Result<Self> {
        let provider = &network.server;
        let host = HostSpec::new("hub").without_ipv6().build()?;
        let first_svr_path_link = DirectLink::between(provider, &host, "net0")?;
        DirectLink::between(provider, &host, "net1")?;
        HostSpec::new("server")
            .device("net0")
            .address(ip_prefix(FIRST_PATH_ISP_ADDRESS, 24))
            .address("2001:db8:3::1/64")
            .device("net1")
            .address("198.19.1.1/24")
            .forwarding()
            .extend(provider, &network.switch)?;
        let server = HostSpec::new("files")
            .cable(&host, "lan0")
            .addresses([ip_prefix(FILE_SERVER, 24), ip_prefix(FILE_SERVER_V6, 64)])
            .gateway("198.19.0.1")
            .gateway("2001:db8:4::1")
            .build()?;
        let router = RouterSpec::new(program)
            .named("hub", "hub")
            .standalone("hub")
            .config(&hub_config(options));
        let node = router.install(Member::Node(Side::A), &host, directory)?;
        Ok(Self {
            node,
            server,
            first_svr_path_link,
        })
    }

    /// Selects the binary for the next start.
    pub fn set_program(&mut self, program: PathBuf) {
        self.node.program = program;
    }

    /// Starts the hub's node process.
    pub fn start(&mut self) -> Result<()> {
        self.node.start()
    }

    /// Kills the hub's process and deletes its data directory.
    pub fn kill_and_delete_data(&mut self) -> Result<()> {
        self.node.kill_if_started()?;
        self.node.delete_data()
    }

    /// A read-only client for the hub's API socket.
    pub fn observer(&self) -> ShowClient {
        self.node.show_client()
    }
}

/// The additional configuration that makes `router`, with nodes on `sides`, a branch of the hub.
pub fn branch_config(router: &str, sides: &[Side], options: SvrOptions) -> String {
    let mut text = authority_config(options);
    let router = format!("config authority router {router}");
    text += &key_pair_config(&router, "hub", options);
    let _infallible = writeln!(
        text,
        "{router} peering-name branch\n\
         {router} service-route files service-name files\n\
         {router} service-route files peer hub peer hub"
    );
    for side in sides {
        let wan = format!(
            "{router} node {} device-interface wan network-interface wan",
            side.name()
        );
        let _infallible = writeln!(
            text,
            "{wan} inter-router-security lab\n\
             {wan} address {WAN_ADDRESS} gateway {SERVER}\n\
             {wan} address {WAN_ADDRESS_V6} gateway {SERVER_V6}"
        );
        for (hub, vector) in [
            ("198.51.100.2", "first"),
            ("2001:db8:3::2", "first"),
            ("198.19.1.2", "second"),
        ] {
            text += &adjacency_config(&format!("{wan} adjacency {hub} hub"), vector, options);
        }
    }
    text
}

/// Tells the hub the branch's networks. A disabled service names them, because release `dae33d6f` has no `peer prefix`.
const BRANCH_NETWORKS_CONFIG: &str = "\
config authority service clients enabled false
config authority service clients scope public
config authority service clients address 192.0.2.0/24
config authority service clients address 2001:db8:1::/64
config authority router hub service-route clients service-name clients
config authority router hub service-route clients peer branch peer branch
";

fn hub_config(options: SvrOptions) -> String {
    let mut text = authority_config(options);
    let router = "config authority router hub";
    text += &key_pair_config(router, "branch", options);
    // Traffic from the server has its own service, under which a connection without a session would be reset.
    let _infallible = writeln!(
        text,
        "config authority name lab\n\
         config authority tenant lan name lan\n\
         config authority service internet address 0.0.0.0/0\n\
         config authority service internet scope public\n\
         {router} service-route internet service-name internet\n\
         {router} service-route internet next-hop hub net0 node-name hub\n\
         {router} service-route files service-name files\n\
         {router} service-route files use-learned-routes true"
    );
    if options.encrypted {
        text += BRANCH_NETWORKS_CONFIG;
    }
    let of =
        |device| format!("{router} node hub device-interface {device} network-interface {device}");
    for (device, id) in [("lan0", 1), ("net0", 2), ("net1", 3)] {
        let _infallible = writeln!(
            text,
            "{router} node hub device-interface {device} interface-name {device}\n{} global-id {id}",
            of(device)
        );
    }
    let _infallible = writeln!(
        text,
        "{0} address 198.19.0.1 prefix-length 24\n{0} address 2001:db8:4::1 prefix-length 64",
        of("lan0")
    );
    for (device, (network, length), branch) in [
        (
            "net0",
            ("198.51.100.", 24),
            options.branch_address_seen_by_hub.to_string(),
        ),
        ("net0", ("2001:db8:3::", 64), WAN_ADDRESS_V6.to_string()),
        ("net1", ("198.19.1.", 24), WAN_ADDRESS.to_string()),
    ] {
        let interface = of(device);
        let _infallible = writeln!(
            text,
            "{interface} inter-router-security lab\n\
             {interface} address {network}2 prefix-length {length}\n\
             {interface} address {network}2 gateway {network}1"
        );
        text += &adjacency_config(
            &format!("{interface} adjacency {branch} branch"),
            device,
            options,
        );
    }
    text
}

/// The configuration lines of the SVR adjacency at configuration path `path`: its vector (path label), BFD timers and
/// waypoint limit.
pub fn adjacency_config(
    path: &str,
    vector: &str,
    SvrOptions {
        bfd_interval_ms, ..
    }: SvrOptions,
) -> String {
    format!(
        "{path} vector {vector}\n{path} bfd desired-tx-interval {bfd_interval_ms}\n{path} bfd required-min-rx-interval {bfd_interval_ms}\n\
         {path} bfd hold-down-time 1\n{path} max-way-points 1000000\n"
    )
}

/// A branch site of two independent routers.
pub fn dual_router_branch(base: &RouterSpec, options: SvrOptions) -> SiteSpec {
    SiteSpec::dual_router(|side| {
        let branch = branch_config(&format!("edge-{}", side.name()), &[side], options);
        super::dual_router::router(base.clone(), side, "reset").more_config(&branch)
    })
}

/// An X25519 key pair in base64.
#[derive(Clone, Copy, Debug)]
pub struct KeyPair {
    /// The private key.
    pub private: &'static str,
    /// The public key.
    pub public: &'static str,
}

/// The branch's key pair: Alice's in RFC 7748 §6.1.
pub const BRANCH_KEY_PAIR: KeyPair = KeyPair {
    private: "dwdtCnMYpX08FsFyUbJmRd9ML4frwJkqsXf7pR25LCo=",
    public: "hSDwCYkwp1R0i33ctD73Wg2/Og0mOBr066SpjqqbTmo=",
};
/// The hub's key pair: Bob's in RFC 7748 §6.1.
pub const HUB_KEY_PAIR: KeyPair = KeyPair {
    private: "XasIfmJKikt54X+Lg4AO5m87sSkmGLb9HC+LJ/+I4Os=",
    public: "3p7bfXt9wbTTW2HC7OQ1Nz+DQ8hbeGdNrfx+FG+IK08=",
};

/// The key settings of the router at the configuration path `router`, whose `peer` is `hub` or `branch`. They are empty
/// unless `options` selects key pairs.
pub fn key_pair_config(router: &str, peer: &str, options: SvrOptions) -> String {
    if !options.uses_key_pairs {
        return String::new();
    }
    let (private, public) = if peer == "hub" {
        (BRANCH_KEY_PAIR.private, HUB_KEY_PAIR.public)
    } else {
        (HUB_KEY_PAIR.private, BRANCH_KEY_PAIR.public)
    };
    format!("{router} private-key {private}\n{router} peer {peer} public-key {public}\n")
}

/// The secret of the SVR key that the branch and the hub share.
pub const SVR_KEY_SECRET: &str = "only-for-the-laboratory-0123456789";

/// The authority configuration that the branch and the hub share.
pub fn authority_config(options: SvrOptions) -> String {
    let lines = [
        &format!("security lab key 1 secret {SVR_KEY_SECRET}") as &str,
        &format!(
            "session-recovery-detection mode {}",
            options.session_recovery_detection
        ),
        "session-recovery-detection inactivity-timeout 1",
        &format!(
            "service-policy resilient session-resiliency {}",
            options.session_resiliency_mode
        ),
        "service-policy resilient vector first priority 1",
        "service files address 198.19.0.0/24",
        "service files address 2001:db8:4::/64",
        "service files access-policy lan permission allow",
        "service files service-policy resilient",
    ];
    let security = options.encrypted.then_some("service files security lab");
    lines
        .into_iter()
        .chain(security)
        .flat_map(|line| ["config authority ", line, "\n"])
        .collect()
}
