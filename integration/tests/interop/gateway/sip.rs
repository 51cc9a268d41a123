//! SIP calls with media between a telephone system behind port forwards and its carrier, both played by `SIPp`.

use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use integration::{Pair, packages, sockets, wait};
use lab::harness::{Case, case};
use lab::host::Host;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::site::Fault;
use lab::topology::pair_witness::{CLIENT, SERVER, WAN_ADDRESS};
use socket2::{Domain, Protocol, Socket, Type};

use crate::TANDEM_BINARY;

pub(crate) const CASES: &[Case] = &[case!(
    inbound_and_outbound_sip_calls_keep_their_audio_across_a_failover
)];

const PORT_FORWARD_CONFIG: &str = "\
service pbx interface-address wan
service pbx scope public
service pbx transport udp port-range 5060 end-port 5063
service pbx transport udp port-range 10000 end-port 10100
router pair service-route pbx service-name pbx
router pair service-route pbx nat-target 192.0.2.100
router pair node NODE session-processor-mode manual
router pair node NODE session-processor-count 2
";

/// The number of RTP packets (200 ms of audio) that must arrive for one direction of a call to count as working.
const MIN_RTP_PACKETS_PER_DIRECTION: usize = 10;
/// The maximum number of datagrams that are read while waiting for those of one stream.
const MAX_DATAGRAMS_SEARCHED_FOR_RTP: usize = 5_000;
const SIP_HANG_UP_MESSAGE: &[u8] =
    b"INFO sip:caller SIP/2.0\r\nTo: <sip:caller>\r\nCall-ID: call\r\n\
    CSeq: 1 INFO\r\nContent-Length: 0\r\n\r\n";

/// One side of a call.
#[derive(Clone, Copy)]
struct SipEndpoint {
    address: Ipv4Addr,
    /// The address that the party announces in SIP and SDP.
    public: Ipv4Addr,
}

const PBX: SipEndpoint = SipEndpoint {
    address: CLIENT,
    public: WAN_ADDRESS,
};
const SIP_TRUNK_PROVIDER: SipEndpoint = SipEndpoint {
    address: SERVER,
    public: SERVER,
};

impl SipEndpoint {
    fn host(self, pair: &Pair) -> &Host {
        if self.address == CLIENT {
            &pair.network.client
        } else {
            &pair.network.server
        }
    }
}

/// A call between two `SIPp` processes, which use the same port numbers.
struct Call {
    caller: SipEndpoint,
    callee: SipEndpoint,
    sip_port: u16,
    media_port: u16,
    processes: Vec<Process>,
}

impl Call {
    /// Places a call from `caller` to `answerer`. `line`, from 0 to 3, selects the SIP and RTP ports, so that
    /// concurrent calls use different ones.
    fn place(pair: &Pair, line: u16, caller: SipEndpoint, answerer: SipEndpoint) -> Result<Self> {
        let directory = pair.directory().join(format!("line-{line}"));
        std::fs::create_dir(&directory)?;
        std::fs::write(directory.join("audio.raw"), [0xd5; 8_000])?;
        let (sip_port, media_port) = (5_060 + line, 10_000 + 10 * line);
        let start = |party: SipEndpoint, role: &str, scenario: &str, more: &str| {
            std::fs::write(directory.join(format!("{role}.xml")), scenario)?;
            let SipEndpoint { address, public } = party;
            let arguments = format!(
                "-sf {role}.xml -nostdin -m 1 -timeout 120 -timeout_error -ci 127.0.0.1 -i {address} \
                 -mi {address} -p {sip_port} -mp {media_port} -key public {public} {more}"
            );
            let mut command = Command::new(packages::find_program("sipp")?);
            command
                .current_dir(&directory)
                .args(arguments.split_whitespace());
            let log = directory.join(format!("{role}.log"));
            anyhow::Ok(Process::start(party.host(pair), role, command, &log)?)
        };
        // The caller repeats its INVITE until the callee listens.
        let dialled = format!("-cid_str call {}:{sip_port}", answerer.public);
        let processes = vec![
            start(answerer, "callee", include_str!("sip/callee.xml"), "")?,
            start(caller, "caller", include_str!("sip/caller.xml"), &dialled)?,
        ];
        Ok(Self {
            caller,
            callee: answerer,
            sip_port,
            media_port,
            processes,
        })
    }

    /// Checks that each party now receives audio, from exactly the endpoint in the other's SDP.
    fn expect_media(&self, pair: &Pair) -> Result<()> {
        for (from, to) in [(self.caller, self.callee), (self.callee, self.caller)] {
            let announced = SocketAddrV4::new(from.public, self.media_port);
            expect_rtp_from(to.host(pair), announced).with_context(|| {
                let logs = self.processes.iter().map(|it| it.log_tail(10));
                format!("audio from {announced}: {}", logs.collect::<String>())
            })?;
        }
        Ok(())
    }

    /// Makes the caller hang up, and checks that both parties report a successful call.
    fn hang_up(mut self, pair: &Pair) -> Result<()> {
        let (host, address) = (self.caller.host(pair), self.caller.address);
        sockets::bind_udp(host, address.into())?
            .send_to(SIP_HANG_UP_MESSAGE, (address, self.sip_port))?;
        for process in &mut self.processes {
            let status = wait::until("the end of the call", || Ok(process.try_wait()?))?;
            ensure!(status.success(), "{status}: {}", process.log_tail(40));
        }
        Ok(())
    }
}

/// Waits for RTP packets on the port number of `sender`, and fails if one has another source.
fn expect_rtp_from(host: &Host, sender: SocketAddrV4) -> Result<()> {
    // A raw socket gets a copy of each datagram, with its IP header.
    let raw = host.run(|| Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::UDP)))??;
    raw.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
    let (raw, mut heard) = (UdpSocket::from(raw), 0);
    for _ in 0..MAX_DATAGRAMS_SEARCHED_FOR_RTP {
        let (packet, source) = sockets::receive_datagram(&raw)?;
        let port_at = |at: usize| Some(u16::from_be_bytes(*packet.get(at..)?.first_chunk()?));
        if port_at(22) != Some(sender.port()) {
            continue;
        }
        let source = (source.ip(), port_at(20).context("a UDP header")?);
        ensure!(
            source == ((*sender.ip()).into(), sender.port()),
            "it comes from {source:?}"
        );
        heard += 1;
        if heard == MIN_RTP_PACKETS_PER_DIRECTION {
            return Ok(());
        }
    }
    bail!("only {heard} packets arrived")
}

fn inbound_and_outbound_sip_calls_keep_their_audio_across_a_failover(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) =
        Pair::start_with_settings(sandbox, TANDEM_BINARY, PORT_FORWARD_CONFIG)?;
    let place_calls = |pair: &Pair, line| -> Result<_> {
        let calls = [
            Call::place(pair, line, PBX, SIP_TRUNK_PROVIDER)?,
            Call::place(pair, line + 1, SIP_TRUNK_PROVIDER, PBX)?,
        ];
        calls.iter().try_for_each(|it| it.expect_media(pair))?;
        Ok(calls)
    };
    let earlier = place_calls(&pair, 0)?;
    pair.wait_for_replication(4)?;
    pair.fail_over(active, Fault::PowerCut)?;
    earlier.iter().try_for_each(|it| it.expect_media(&pair))?;
    let later = place_calls(&pair, 2)?;
    let mut all = earlier.into_iter().chain(later);
    all.try_for_each(|it| it.hang_up(&pair))
}
