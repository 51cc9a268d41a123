//! Creates one veth pair per network-interface. FRR's end has the addresses. The data plane's end
//! is down while the interface has no link.

use netlink::Connection;
use netlink::LOOPBACK_IFINDEX;
use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

use nix::net::if_::if_nametoindex;
use rtnetlink::{LinkUnspec, LinkVeth};
use runtime::daemon::{Namespace, NamespaceError, error_mapper_for_step};
use types::{Giid, MacAddr};

use crate::plan::{PuntInterface, frr_device_ifindex, frr_device_name};

/// The kernel interface indexes of the veth pair between FRR and the data plane for one interface.
#[derive(Clone, Copy, Debug)]
pub struct VethPair {
    /// The network-interface that the pair represents.
    pub giid: Giid,
    pub(crate) frr_ifindex: u32,
    /// The ifindex of the veth's end that the data plane uses.
    pub data_plane_ifindex: u32,
}

pub(crate) struct PuntInterfaces {
    pub(crate) pairs: Vec<VethPair>,
    loopbacks: BTreeSet<IpAddr>,
    netlink: Connection,
}

impl PuntInterfaces {
    pub(crate) async fn create(
        namespace: &Namespace,
        interfaces: &[PuntInterface],
    ) -> Result<Self, NamespaceError> {
        let opened = namespace.run(Connection::open).await;
        let netlink = opened.map_err(error_mapper_for_step("open a netlink socket"))?;
        let mut all = Self {
            pairs: Vec::new(),
            loopbacks: BTreeSet::new(),
            netlink,
        };
        let loopback = all.netlink.set_loopback_up().await;
        loopback.map_err(error_mapper_for_step("set FRR's loopback up"))?;
        for interface in interfaces {
            let made = all.create_veth_pair(namespace, interface).await;
            all.pairs
                .push(made.map_err(error_mapper_for_step("create a veth pair for FRR"))?);
        }
        Ok(all)
    }

    async fn create_veth_pair(
        &self,
        namespace: &Namespace,
        interface: &PuntInterface,
    ) -> io::Result<VethPair> {
        let giid = interface.giid;
        let (frr_end, peer_end) = (frr_device_name(giid), format!("t{}", giid.0));
        let pair = LinkVeth::new(&frr_end, &peer_end).ifindex(frr_device_ifindex(giid));
        let added = self.netlink.link().add(pair.build()).execute().await;
        added.map_err(io::Error::other)?;
        let indexes = move || Ok((if_nametoindex(&*frr_end)?, if_nametoindex(&*peer_end)?));
        let (frr_ifindex, data_plane_ifindex) = namespace.run(indexes).await?;
        let ours =
            LinkUnspec::new_with_ifindex(frr_ifindex).address(MacAddr::PUNT_INTERFACE.0.to_vec());
        let ends = [
            ours.mtu(interface.mtu.into()).arp(false),
            LinkUnspec::new_with_ifindex(data_plane_ifindex).mtu(u16::MAX.into()),
        ];
        for end in ends {
            self.netlink.set(end.up()).await?;
        }
        for address in &interface.addresses {
            let (ip, len) = (address.addr(), address.prefix_len());
            let request = self.netlink.address().add_ip(frr_ifindex, ip, len);
            request.execute().await.map_err(io::Error::other)?;
        }
        Ok(VethPair {
            giid,
            frr_ifindex,
            data_plane_ifindex,
        })
    }

    pub(crate) async fn set_loopbacks(&mut self, wanted: &BTreeSet<IpAddr>) {
        for &address in self.loopbacks.symmetric_difference(wanted) {
            let addresses = self.netlink.address();
            let len = ipnet::IpNet::from(address).prefix_len();
            let result = if wanted.contains(&address) {
                let request = addresses.add_ip(LOOPBACK_IFINDEX, address, len);
                request.execute().await
            } else {
                let request = addresses.del_ip(LOOPBACK_IFINDEX, address, len);
                request.execute().await
            };
            if let Err(error) = result {
                tracing::warn!(%error, %address, "cannot change FRR's loopback address");
            }
        }
        self.loopbacks.clone_from(wanted);
    }

    /// Takes the carrier away from the interfaces in `down`, and restores it on all others.
    pub(crate) async fn set_links_down(&self, down: &BTreeSet<Giid>) -> io::Result<()> {
        for ends in &self.pairs {
            self.set_link_state(ends.data_plane_ifindex, !down.contains(&ends.giid))
                .await?;
        }
        Ok(())
    }

    async fn set_link_state(&self, index: u32, is_up: bool) -> io::Result<()> {
        let link = LinkUnspec::new_with_ifindex(index);
        let link = if is_up { link.up() } else { link.down() };
        self.netlink.set(link).await
    }
}
