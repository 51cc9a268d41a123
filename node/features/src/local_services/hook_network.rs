//! Runs a hook in private namespaces whose only link leads to the data plane.
//!
//! In these namespaces, a program uses the router's routes and resolvers even if the node has a management network, and
//! no firewall rule applies to it.

use std::fs::{self, Permissions};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use config::bootstrap::Hook;
use forwarding::{LocalFlowOrigin, PuntHandle, PuntService, PuntSocket};
use ipnet::IpNet;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use runtime::daemon::{Namespace, mount_tmpfs};

use super::hook_process::execute_hook;
use super::netlink::{Netlink, Veth};
use super::service_link::deliver_to_linux;

/// The IPv6 minimum, so that the hook needs no path MTU discovery.
const MTU: u16 = 1_280;
const IPV4_SOURCE: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 19, 240, 2));
const IPV6_SOURCE: IpAddr = IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0xffff, 0, 0, 0, 2));
const HOOK_FLOW_ORIGIN: LocalFlowOrigin = LocalFlowOrigin {
    service: PuntService::Hook,
    uplink: None,
};
/// The sockets through which the C library would let a daemon outside the namespace resolve names.
const HOST_RESOLVER_SOCKETS: [&str; 2] = [
    "/run/systemd/resolve/io.systemd.Resolve",
    "/run/nscd/socket",
];

/// The router's network, as one run of a hook sees it. Only one hook can use it at a time.
pub(super) struct RouterNetwork {
    pub(super) punt: PuntHandle,
    /// The DNS resolvers, in order of preference. Without any, the machine's `resolv.conf` applies.
    pub(super) resolvers: Vec<IpAddr>,
    /// Whether the hook gets an IPv6 address. Without one, it does not wait for servers that it cannot reach.
    pub(super) has_ipv6: bool,
}

impl RouterNetwork {
    /// Runs `hook`. All of its processes end when it does, or when the future is dropped.
    pub(super) async fn execute_hook(
        self,
        hook: &Hook,
        environment: &[(&str, String)],
    ) -> Result<()> {
        let Self {
            punt,
            resolvers,
            has_ipv6,
        } = self;
        let namespace = Namespace::new("hook-namespace").await?;
        if !resolvers.is_empty() {
            let replaced = namespace.run(move || replace_resolvers(&resolvers)).await;
            replaced.context("cannot mount over /etc/resolv.conf, which must exist")?;
        }
        let socket = namespace.run(move || Ok(open_link(has_ipv6))).await??;
        // Cancel safe: the first branch to complete ends the run.
        tokio::select! {
            result = execute_hook(hook, environment, Some(&namespace)) => result,
            error = relay_packets(socket, &punt) => Err(error).context("cannot relay its packets"),
        }
    }
}

/// Creates the link of the calling thread's namespace, and opens the data plane's end.
fn open_link(has_ipv6: bool) -> Result<PuntSocket> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    let ifindex = runtime.block_on(async {
        // The kernel may lack IPv6.
        if has_ipv6 && let Ok(ifindex) = create_link(&[IPV4_SOURCE, IPV6_SOURCE]).await {
            return Ok(ifindex);
        }
        create_link(&[IPV4_SOURCE]).await
    })?;
    PuntSocket::open(ifindex).context("cannot open a packet socket")
}

/// Creates a veth pair with `addresses` in this thread's private namespace, and routes all packets of their families to
/// it. Returns the device index of the data plane's end.
async fn create_link(addresses: &[IpAddr]) -> Result<u32> {
    let veth = Veth {
        linux_device: "client",
        data_plane_device: "punt",
        mtu: MTU,
        addresses: addresses.iter().copied().map(IpNet::from).collect(),
        is_noarp_and_link_scoped: true,
    };
    let netlink = Netlink::open()?;
    let [inner, outer] = netlink.ensure_veth(&veth).await?;
    netlink.set_loopback_up().await?;
    for address in addresses {
        let any_source = IpNet::new(*address, 0)?.trunc();
        let adding = netlink.add_source_route(any_source, inner, MTU, false);
        adding.await?;
    }
    Ok(outer)
}

/// Makes the programs in the calling thread's mount namespace use `resolvers`. It writes nothing to a disk.
fn replace_resolvers(resolvers: &[IpAddr]) -> io::Result<()> {
    let bind = |source: &str, target: &str| {
        mount(
            Some(source),
            target,
            None::<&str>,
            MsFlags::MS_BIND,
            None::<&str>,
        )
    };
    let mut lines: Vec<_> = resolvers
        .iter()
        .map(|it| format!("nameserver {it}\n"))
        .collect();
    lines.push("options timeout:2\n".to_owned());
    // The bind mount keeps the file after its tmpfs has been detached.
    let (directory, file) = ("/tmp", "/tmp/resolv.conf");
    mount_tmpfs(directory, "size=64k")?;
    fs::write(file, lines.concat())?;
    fs::set_permissions(file, Permissions::from_mode(0o644))?;
    bind(file, "/etc/resolv.conf")?;
    umount2(directory, MntFlags::MNT_DETACH)?;
    for socket in HOST_RESOLVER_SOCKETS {
        if Path::new(socket).exists() {
            bind("/dev/null", socket)?;
        }
    }
    Ok(())
}

async fn relay_packets(mut socket: PuntSocket, punt: &PuntHandle) -> io::Error {
    let mut replies = punt.subscribe_to_local_packets(HOOK_FLOW_ORIGIN.service);
    replies.set_filter(|packet| packet.is_local.into());
    let internal_address = |ip: IpAddr| {
        Some(if ip.is_ipv4() {
            IPV4_SOURCE
        } else {
            IPV6_SOURCE
        })
    };
    loop {
        // Cancel safe: a frame is taken only when its branch wins.
        tokio::select! {
            received = socket.receive(|frame, offload| punt.send_with_nat_session(HOOK_FLOW_ORIGIN, frame, offload)) => {
                if let Err(error) = received {
                    return error;
                }
            }
            punted = replies.next() => {
                let delivered = deliver_to_linux(&mut socket, punted, internal_address);
                delivered.unwrap_or_else(|reason| punt.count_drop(reason));
            }
        }
        // The hook's timeout must fire even while it sends without a pause.
        tokio::task::consume_budget().await;
    }
}
