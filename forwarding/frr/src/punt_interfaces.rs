//! Creates one veth pair per network-interface. FRR's end has the addresses. The data plane's end
//! is down while the interface has no link.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use nix::net::if_::if_nametoindex;
use rtnetlink::{AddressMessageBuilder, Handle, LinkUnspec, LinkVeth};
use tokio::task::JoinSet;
use types::{Giid, MacAddr};

use crate::namespace::{Namespace, NamespaceError, during};
use crate::plan::{Twin, device, ifindex};

/// The first device of every namespace.
const LOOPBACK: u32 = 1;

/// The indexes of a twin's devices.
#[derive(Clone, Copy, Debug)]
pub struct Ends {
    /// The interface.
    pub giid: Giid,
    /// The end that FRR speaks by.
    pub(crate) inner: u32,
    /// The data plane's.
    pub outer: u32,
}

/// The punt interfaces in FRR's namespace.
pub(crate) struct PuntInterfaces {
    pub(crate) ends: Vec<Ends>,
    loopbacks: BTreeSet<IpAddr>,
    netlink: Handle,
    _connection: JoinSet<()>,
}

impl PuntInterfaces {
    pub(crate) async fn make(
        namespace: &Namespace,
        twins: &[Twin],
    ) -> Result<Self, NamespaceError> {
        let opened = namespace.run(rtnetlink::new_connection).await;
        let (socket, netlink, _) = opened.map_err(during("open a netlink socket"))?;
        let mut connection = JoinSet::new();
        connection.spawn(socket);
        let mut all = Self {
            ends: Vec::new(),
            loopbacks: BTreeSet::new(),
            netlink,
            _connection: connection,
        };
        all.set(LOOPBACK, true)
            .await
            .map_err(during("set FRR's loopback up"))?;
        for twin in twins {
            let made = all.add(namespace, twin).await;
            all.ends
                .push(made.map_err(during("create a veth pair for FRR"))?);
        }
        Ok(all)
    }

    async fn add(&self, namespace: &Namespace, twin: &Twin) -> io::Result<Ends> {
        let names = [device(twin.giid), format!("t{}", twin.giid.0)];
        let pair = LinkVeth::new(&names[0], &names[1])
            .index(ifindex(twin.giid))
            .build();
        let link = || self.netlink.link();
        link().add(pair).execute().await.map_err(io::Error::other)?;
        let indexes = move || Ok((if_nametoindex(&*names[0])?, if_nametoindex(&*names[1])?));
        let (inner, outer) = namespace.run(indexes).await?;
        let ours = LinkUnspec::new_with_index(inner).address(MacAddr::TWIN.0.to_vec());
        let ends = [
            ours.mtu(twin.mtu.into()).arp(false),
            LinkUnspec::new_with_index(outer).mtu(u16::MAX.into()),
        ];
        for end in ends {
            let set = link().set(end.up().build()).execute().await;
            set.map_err(io::Error::other)?;
        }
        for address in &twin.addresses {
            let request = self
                .netlink
                .address()
                .add(inner, address.addr(), address.prefix_len());
            request.execute().await.map_err(io::Error::other)?;
        }
        let giid = twin.giid;
        Ok(Ends { giid, inner, outer })
    }

    /// Gives the loopback device these addresses.
    pub(crate) async fn set_loopbacks(&mut self, wanted: &BTreeSet<IpAddr>) {
        for &address in self.loopbacks.symmetric_difference(wanted) {
            let (addresses, len) = (
                self.netlink.address(),
                ipnet::IpNet::from(address).prefix_len(),
            );
            let result = if wanted.contains(&address) {
                addresses.add(LOOPBACK, address, len).execute().await
            } else {
                let message = match address {
                    IpAddr::V4(ip) => AddressMessageBuilder::<Ipv4Addr>::new()
                        .index(LOOPBACK)
                        .address(ip, len)
                        .build(),
                    IpAddr::V6(ip) => AddressMessageBuilder::<Ipv6Addr>::new()
                        .index(LOOPBACK)
                        .address(ip, len)
                        .build(),
                };
                addresses.del(message).execute().await
            };
            if let Err(error) = result {
                tracing::warn!(%error, %address, "cannot change FRR's loopback address");
            }
        }
        self.loopbacks.clone_from(wanted);
    }

    /// From now on these have no carrier, and all others have.
    pub(crate) async fn cut(&self, down: &BTreeSet<Giid>) -> io::Result<()> {
        for ends in &self.ends {
            self.set(ends.outer, !down.contains(&ends.giid)).await?;
        }
        Ok(())
    }

    async fn set(&self, index: u32, is_up: bool) -> io::Result<()> {
        let link = LinkUnspec::new_with_index(index);
        let link = if is_up { link.up() } else { link.down() };
        let request = self.netlink.link().set(link.build());
        request.execute().await.map_err(io::Error::other)
    }
}
