//! Packet sizes, the fast paths and invalid frames.

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{Connection, bind_udp, udp_round_trip};
use integration::wait;
use lab::host::NetChange;
use lab::pppoe::codec::{DISCOVERY, Frame, SESSION};
use lab::pppoe::{DEFAULT_MTU, SESSION_DEVICE};
use lab::sandbox::Sandbox;
use lab::site::authority_config;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, SERVER, WAN_ADDRESS};
use socket2::SockRef;
use types::MacAddr;

use super::rig::{Rig, RigOptions, UPLINK, pppoe_router};
use crate::gateway::fast_path::{expect_mostly_offloaded, kernel_and_user_space_packets};
use crate::gateway::run_on_host;

/// The IPv4 header, and the TCP header with the timestamp option.
const TCP_OVERHEAD_BYTES: u32 = 52;
const UDP_OVERHEAD_BYTES: usize = 28;

pub(super) fn bulk_transfers_take_the_tc_fast_path_on_a_vlan(sandbox: &Sandbox) -> Result<()> {
    let mut options = RigOptions::with_settings(&format!("{UPLINK} vlan 7"));
    options.provider.vlan = 7;
    options.run(sandbox, |rig| check_fast_path(rig, "tc"))
}

pub(super) fn bulk_transfers_take_the_xdp_fast_path(sandbox: &Sandbox) -> Result<()> {
    let options = RigOptions::with_router(pppoe_router().fast_path("xdp"));
    options.run(sandbox, |rig| {
        rig.pair.network.enable_xdp_redirect()?;
        check_fast_path(rig, "xdp")
    })
}

pub(super) fn full_size_packets_pass_with_rfc_4638(sandbox: &Sandbox) -> Result<()> {
    let mut options = RigOptions::with_settings(&format!("{UPLINK} mtu 1500"));
    options.provider.mtu = 1_500;
    options.run(sandbox, |rig| {
        let network = &rig.pair.network;
        network.server.apply(&[NetChange::Mtu("wan0", 1_508)])?;
        let ports = run_on_host(network.switch.host(), "ip -brief link show master wan")?;
        for (port, _) in ports.lines().filter_map(|it| it.split_once('@')) {
            network
                .switch
                .host()
                .apply(&[NetChange::Mtu(port, 1_508)])?;
        }
        let active = rig.start()?;
        expect_mss_for_mtu(&rig.connect()?, 1_500)?;
        check_datagram_sizes(rig, 1_500)?;
        rig.expect_sessions(1)?;

        for mtu in [DEFAULT_MTU, 1_500] {
            rig.pair
                .commit_lines(active, &authority_config(&format!("{UPLINK} mtu {mtu}")))?;
            for side in [Side::A, Side::B] {
                wait::until_true("the device and the session to follow the setting", || {
                    let link = run_on_host(&rig.pair.network.node(side).host, "ip link show wan0")?;
                    Ok(link.contains(&format!("mtu {}", mtu + 8))
                        && rig.provider.session().is_some_and(|it| it.mtu == mtu))
                })?;
            }
            rig.wait_until_protected()?;
            rig.pair
                .network
                .server
                .apply(&[NetChange::Mtu(SESSION_DEVICE, mtu.into())])?;
            check_datagram_sizes(rig, mtu)?;
        }
        Ok(())
    })
}

pub(super) fn invalid_frames_are_counted_drops(sandbox: &Sandbox) -> Result<()> {
    RigOptions::default().run(sandbox, |rig| {
        let active = rig.start()?;
        let mut connection = rig.connect()?;
        // The server's own IPv6 frames on the line would be counted too.
        rig.pair
            .network
            .server
            .set_sysctl("ipv6.conf.wan0.disable_ipv6", "1")?;
        for (what, reason, frame) in invalid_frames(rig)? {
            let before = rig.pair.drop_count(active, reason)?;
            rig.provider.send_frame(&frame);
            wait::until_true(&format!("{what} to count as {reason}"), || {
                Ok(rig.pair.drop_count(active, reason)? > before)
            })?;
        }
        connection.transfer("after the invalid frames")?;
        rig.wait_until_protected()?;
        rig.expect_sessions(1)
    })
}

/// Frames that the router must drop, each with a description and its drop reason.
fn invalid_frames(rig: &Rig) -> Result<Vec<(&'static str, &'static str, Vec<u8>)>> {
    const LCP_TERMINATE_REQUEST: &[u8] = &[0xc0, 0x21, 5, 1, 0, 4];
    const PADT: u8 = 0xa7;
    let session = rig.provider.session().context("no session")?;
    let terminate = Frame {
        destination: session.client_mac,
        source: rig.provider.mac(),
        ether_type: SESSION,
        code: 0,
        session_id: session.id,
        payload: LCP_TERMINATE_REQUEST,
    };
    let padt = Frame {
        ether_type: DISCOVERY,
        code: PADT,
        payload: &[],
        ..terminate
    };
    let with_payload =
        |frame: Frame<'static>, payload: &'static [u8]| Frame { payload, ..frame }.encode();
    let with_byte = |offset: usize, value| {
        let mut bytes = terminate.encode();
        bytes.splice(offset..=offset, [value]);
        bytes
    };
    let malformed = [
        ("PPPoE version 2", with_byte(14, 0x21)),
        ("a PPPoE length beyond the frame", with_byte(18, 5)),
        ("an LCP length beyond the frame", with_byte(24, 5)),
        ("half a protocol number", with_payload(terminate, &[0xc0])),
        (
            "a truncated IPv4 header",
            with_payload(terminate, &[0, 0x21, 0x45, 0]),
        ),
        (
            "an LCP option of length 0",
            with_payload(terminate, &[0xc0, 0x21, 1, 9, 0, 6, 1, 0]),
        ),
        ("a truncated tag", with_payload(padt, &[2, 3, 0, 9])),
    ];
    let mut frames = malformed
        .map(|(what, frame)| (what, "malformed", frame))
        .to_vec();
    let (source, session_id) = (MacAddr([2, 0, 0, 0, 9, 9]), session.id + 1);
    for frame in [terminate, padt] {
        let unexpected = [
            ("another sender's frame", Frame { source, ..frame }),
            (
                "another session's frame",
                Frame {
                    session_id,
                    ..frame
                },
            ),
        ];
        frames.extend(unexpected.map(|(what, it)| (what, "pppoe-unexpected", it.encode())));
    }
    Ok(frames)
}

/// Checks MSS clamping, and that `level` forwards an established flow, also in a new session and after a takeover.
fn check_fast_path(rig: &mut Rig, level: &str) -> Result<()> {
    let active = rig.start()?;
    check_datagram_sizes(rig, DEFAULT_MTU)?;
    // Both ends now offer an MSS of 1460, and the provider drops larger packets without an ICMP error.
    rig.pair
        .network
        .server
        .apply(&[NetChange::Mtu(SESSION_DEVICE, 1_500)])?;
    let mut connection = rig.connect()?;
    expect_mss_for_mtu(&connection, DEFAULT_MTU)?;
    let mut check = |rig: &Rig, side, when| {
        wait::until(when, || {
            let before = kernel_and_user_space_packets(&rig.pair, side)?;
            (0..3).try_for_each(|_| connection.transfer(when))?;
            expect_mostly_offloaded(&rig.pair, side, level, before).map(Some)
        })
    };
    check(rig, active, "in the first session")?;
    rig.provider.end_session();
    rig.wait_until_protected()?;
    check(rig, active, "in the second session")?;
    rig.pair.wait_for_replication(1)?;
    rig.pair.power_off(active)?;
    check(rig, active.other(), "after the takeover")?;
    // XDP cannot complete the checksums that a veth with offloads leaves out.
    if level == "tc" {
        run_on_host(
            &rig.pair.network.client,
            "ethtool -K lan0 tx on tso on gso on",
        )?;
        connection.transfer("with segmentation offload")?;
    }
    rig.expect_sessions(2)
}

fn expect_mss_for_mtu(connection: &Connection, mtu: u16) -> Result<()> {
    for end in [&connection.client, &connection.server] {
        let mss = SockRef::from(end).tcp_mss()?;
        ensure!(
            mss + TCP_OVERHEAD_BYTES == u32::from(mtu),
            "{end:?} has an MSS of {mss}"
        );
    }
    Ok(())
}

/// Exchanges a datagram whose frame is padded, one that fills the MTU, and one in fragments.
fn check_datagram_sizes(rig: &Rig, mtu: u16) -> Result<()> {
    let client = bind_udp(&rig.pair.network.client, CLIENT.into())?;
    let server = bind_udp(&rig.pair.network.server, SERVER.into())?;
    for length in [1, usize::from(mtu) - UDP_OVERHEAD_BYTES, 4_000].repeat(3) {
        udp_round_trip(&client, &server, length, WAN_ADDRESS.into())?;
    }
    Ok(())
}
