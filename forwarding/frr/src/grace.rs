//! Sends a Grace-LSA on one link until a neighbour acknowledges it (RFC 3623 §5).

use std::io::{self, Read as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use config::valid::OspfAuthentication;
use md5::{Digest as _, Md5};
use runtime::Clock;
use socket2::{Domain, SockAddr, Socket, Type};
use types::Protocol;
use wire::ospf::{Authentication, GraceLsa, Interface, split};

use crate::plan::{RestartLink, device, ifindex};

const ALL_SPF_ROUTERS: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 5);
const ALL_SPF_ROUTERS_V6: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 5);
const INITIAL_SEQUENCE: u32 = 0x8000_0001;
const INTERVAL: Duration = Duration::from_millis(100);
/// Transmissions with and without an acknowledgment. The link may have neighbours besides the first that answers.
const MIN_ATTEMPTS: u32 = 5;
const MAX_ATTEMPTS: u32 = 25;
/// Packets read after each transmission.
const MAX_REPLIES: usize = 256;

/// A raw socket on one punt interface.
pub(crate) struct Announcer {
    link: RestartLink,
    socket: Socket,
    group: IpAddr,
}

impl Announcer {
    /// Must run in FRR's namespace.
    pub(crate) fn open(link: RestartLink) -> io::Result<Self> {
        let (source, giid) = (SocketAddr::new(link.source, 0), link.interface.giid);
        let protocol = i32::from(Protocol::OSPF.0).into();
        let socket = Socket::new(Domain::for_address(source), Type::RAW, Some(protocol))?;
        socket.set_nonblocking(true)?;
        socket.bind_device(Some(device(giid).as_bytes()))?;
        let group = match link.source {
            IpAddr::V4(address) => {
                socket.set_multicast_if_v4(&address)?;
                socket.join_multicast_v4(&ALL_SPF_ROUTERS, &address)?;
                ALL_SPF_ROUTERS.into()
            }
            IpAddr::V6(_) => {
                socket.join_multicast_v6(&ALL_SPF_ROUTERS_V6, ifindex(giid))?;
                ALL_SPF_ROUTERS_V6.into()
            }
        };
        Ok(Self {
            link,
            socket,
            group,
        })
    }

    /// Returns whether a neighbour acknowledged, which shows that it still has an adjacency with this router.
    pub(crate) async fn run(&self, clock: Clock) -> bool {
        let link = &self.link;
        let unix_s = u32::try_from(clock.unix_millis() / 1000).unwrap_or(u32::MAX);
        let lsa = GraceLsa {
            router_id: link.router_id,
            area: link.interface.area,
            interface: match link.source {
                IpAddr::V4(address) => Interface::V2(address),
                IpAddr::V6(_) => Interface::V3(ifindex(link.interface.giid)),
            },
            // Neighbours may still hold the flushed LSA of the previous restart.
            sequence: INITIAL_SEQUENCE.wrapping_add(unix_s),
            period_s: link.period_s,
        };
        let group = SockAddr::from(SocketAddr::new(self.group, 0));
        let (mut is_acknowledged, mut lead_s) = (false, 0);
        for attempt in 1..=MAX_ATTEMPTS {
            let packet = self.packet(&lsa, unix_s.saturating_add(lead_s));
            let _retried = self.socket.send_to(&packet, &group);
            clock.wait_until(Some(clock.now() + INTERVAL)).await;
            is_acknowledged |= self.receive(&lsa);
            if !is_acknowledged {
                // ospfd's MD5 sequence number is the time, but runs ahead in bursts. The new ospfd is ignored until its own
                // number reaches ours, so the lead grows gradually.
                lead_s = attempt * u32::from(link.period_s / 2) / MAX_ATTEMPTS;
            } else if attempt >= MIN_ATTEMPTS {
                break;
            }
        }
        is_acknowledged
    }

    fn packet(&self, lsa: &GraceLsa, sequence: u32) -> Vec<u8> {
        match &self.link.interface.authentication {
            OspfAuthentication::None => {
                let mut packet = lsa.update(Authentication::None);
                let (src, dst) = (self.link.source, self.group);
                if dst.is_ipv6()
                    && let Some(sum) = wire::checksum::transport(src, dst, Protocol::OSPF, &packet)
                {
                    packet.splice(12..14, sum.to_be_bytes());
                }
                packet
            }
            OspfAuthentication::Simple(password) => {
                lsa.update(Authentication::Simple(padded(password)))
            }
            OspfAuthentication::Md5(keys) => {
                keys.last_key_value().map_or_else(Vec::new, |(id, key)| {
                    let mut packet = lsa.update(Authentication::Md5(*id, sequence));
                    packet.extend(digest(&packet, key));
                    packet
                })
            }
        }
    }

    fn receive(&self, lsa: &GraceLsa) -> bool {
        let mut buffer = [0_u8; 9_216];
        for _ in 0..MAX_REPLIES {
            let Ok(len) = (&self.socket).read(&mut buffer) else {
                break;
            };
            // Only IPv4 raw sockets deliver the IP header.
            let start = if self.group.is_ipv4() {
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
            // The acknowledged packet has shown the password to the whole link.
            OspfAuthentication::None | OspfAuthentication::Simple(_) => true,
            OspfAuthentication::Md5(keys) => split(packet).is_some_and(|(signed, trailer)| {
                keys.values()
                    .any(|key| trailer.starts_with(&digest(signed, key)))
            }),
        }
    }
}

/// RFC 2328 §D.4.3.
fn digest(packet: &[u8], key: &str) -> [u8; 16] {
    let md5 = Md5::new().chain_update(packet);
    md5.chain_update(padded::<16>(key)).finalize().into()
}

fn padded<const N: usize>(secret: &str) -> [u8; N] {
    core::array::from_fn(|index| secret.as_bytes().get(index).copied().unwrap_or_default())
}
