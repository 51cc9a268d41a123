//! Sends a Grace-LSA on one link until a neighbour acknowledges it (RFC 3623 §5).

use std::io::{self, Read as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use config::valid::OspfAuthentication;
use md5::{Digest as _, Md5};
use runtime::Clock;
use socket2::{Domain, SockAddr, Socket, Type};
use types::Protocol;
use wire::ospf::{Authentication, GraceLsa, InterfaceId, split_trailer};

use crate::plan::{GracefulRestartLink, frr_device_ifindex, frr_device_name};

const ALL_SPF_ROUTERS: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 5);
const ALL_SPF_ROUTERS_V6: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 5);
const INITIAL_LSA_SEQUENCE: u32 = 0x8000_0001;
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(100);
/// The number of Grace-LSA transmissions even if one is acknowledged, because the link may have further neighbours.
const MIN_LSA_TRANSMISSIONS: u32 = 5;
const MAX_LSA_TRANSMISSIONS: u32 = 25;
/// The maximum number of packets read after each Grace-LSA transmission, in search of an acknowledgment.
const MAX_PACKETS_READ_FOR_ACK: usize = 256;

/// Sends OSPF Grace-LSAs through a raw socket on one interface of FRR's namespace.
pub(crate) struct GraceLsaSender {
    link: GracefulRestartLink,
    socket: Socket,
    multicast_group: IpAddr,
}

impl GraceLsaSender {
    /// Opens a raw OSPF socket on `link`, and joins the `AllSPFRouters` group. Must run in FRR's namespace.
    pub(crate) fn open(link: GracefulRestartLink) -> io::Result<Self> {
        let (source, giid) = (SocketAddr::new(link.source, 0), link.interface.giid);
        let protocol = i32::from(Protocol::OSPF.0).into();
        let socket = Socket::new(Domain::for_address(source), Type::RAW, Some(protocol))?;
        socket.set_nonblocking(true)?;
        socket.bind_device(Some(frr_device_name(giid).as_bytes()))?;
        let multicast_group = match link.source {
            IpAddr::V4(address) => {
                socket.set_multicast_if_v4(&address)?;
                socket.join_multicast_v4(&ALL_SPF_ROUTERS, &address)?;
                ALL_SPF_ROUTERS.into()
            }
            IpAddr::V6(_) => {
                socket.join_multicast_v6(&ALL_SPF_ROUTERS_V6, frr_device_ifindex(giid))?;
                ALL_SPF_ROUTERS_V6.into()
            }
        };
        Ok(Self {
            link,
            socket,
            multicast_group,
        })
    }

    /// Transmits the Grace-LSA repeatedly. Returns the last MD5 sequence number if a neighbour acknowledged the LSA,
    /// which shows that the neighbour still has an adjacency with this router.
    pub(crate) async fn send_and_check_acknowledged(&self, clock: Clock) -> Option<u32> {
        let link = &self.link;
        let unix_s = u32::try_from(clock.unix_millis() / 1000).unwrap_or(u32::MAX);
        let lsa = GraceLsa {
            router_id: link.router_id,
            area: link.interface.area,
            interface: match link.source {
                IpAddr::V4(address) => InterfaceId::V2(address),
                IpAddr::V6(_) => InterfaceId::V3(frr_device_ifindex(link.interface.giid)),
            },
            // Neighbours may still hold the flushed LSA of the previous restart.
            sequence: INITIAL_LSA_SEQUENCE.wrapping_add(unix_s),
            grace_period_s: link.grace_period_s,
        };
        let group = SockAddr::from(SocketAddr::new(self.multicast_group, 0));
        let (mut is_acknowledged, mut lead_s) = (false, 0);
        for attempt in 1..=MAX_LSA_TRANSMISSIONS {
            let packet = self.build_update_packet(&lsa, unix_s.saturating_add(lead_s));
            let _retried = self.socket.send_to(&packet, &group);
            let retransmit_at = clock.now() + RETRANSMIT_INTERVAL;
            clock.wait_until(Some(retransmit_at)).await;
            is_acknowledged |= self.receive_ack(&lsa);
            if !is_acknowledged {
                // ospfd's MD5 sequence number is the time, but runs ahead in bursts. The new ospfd is ignored until its
                // number reaches the one sent here, so the lead grows gradually.
                lead_s = attempt * u32::from(link.grace_period_s / 2) / MAX_LSA_TRANSMISSIONS;
            } else if attempt >= MIN_LSA_TRANSMISSIONS {
                break;
            }
        }
        is_acknowledged.then_some(unix_s.saturating_add(lead_s))
    }

    fn build_update_packet(&self, lsa: &GraceLsa, sequence: u32) -> Vec<u8> {
        match &self.link.interface.authentication {
            OspfAuthentication::None => {
                let mut packet = lsa.encode_update(Authentication::None);
                let (src, dst) = (self.link.source, self.multicast_group);
                if dst.is_ipv6()
                    && let Some(sum) =
                        wire::checksum::transport_checksum(src, dst, Protocol::OSPF, &packet)
                {
                    packet.splice(12..14, sum.to_be_bytes());
                }
                packet
            }
            OspfAuthentication::Simple(password) => {
                lsa.encode_update(Authentication::Simple(zero_padded(password)))
            }
            OspfAuthentication::Md5(keys) => {
                keys.last_key_value().map_or_else(Vec::new, |(id, key)| {
                    let mut packet = lsa.encode_update(Authentication::Md5(*id, sequence));
                    packet.extend(md5_digest(&packet, key));
                    packet
                })
            }
        }
    }

    fn receive_ack(&self, lsa: &GraceLsa) -> bool {
        let mut buffer = [0_u8; 9_216];
        for _ in 0..MAX_PACKETS_READ_FOR_ACK {
            let Ok(len) = (&self.socket).read(&mut buffer) else {
                break;
            };
            // Only IPv4 raw sockets deliver the IP header.
            let start = if self.multicast_group.is_ipv4() {
                usize::from(buffer[0] & 0xf) * 4
            } else {
                0
            };
            let packet = buffer.get(start..len);
            if packet.is_some_and(|it| lsa.is_acknowledged_by(it) && self.is_authentic(it)) {
                return true;
            }
        }
        false
    }

    fn is_authentic(&self, packet: &[u8]) -> bool {
        match &self.link.interface.authentication {
            // No check is useful: the Grace-LSA has already exposed any cleartext password to the whole link.
            OspfAuthentication::None | OspfAuthentication::Simple(_) => true,
            OspfAuthentication::Md5(keys) => {
                split_trailer(packet).is_some_and(|(signed, trailer)| {
                    keys.values()
                        .any(|key| trailer.starts_with(&md5_digest(signed, key)))
                })
            }
        }
    }
}

/// Computes the keyed MD5 digest of an OSPF packet (RFC 2328 §D.4.3).
fn md5_digest(packet: &[u8], key: &str) -> [u8; 16] {
    let md5 = Md5::new().chain_update(packet);
    md5.chain_update(zero_padded::<16>(key)).finalize().into()
}

fn zero_padded<const N: usize>(secret: &str) -> [u8; N] {
    core::array::from_fn(|index| secret.as_bytes().get(index).copied().unwrap_or_default())
}
