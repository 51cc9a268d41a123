//! Active/active: the LAN is a redundancy group that belongs on node a, the WAN one that belongs on node b.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{bulk, tcp_pair};
use integration::{Files, Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::link::Cut;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::{SERVER, SERVER_V6};
use lab::topology::{Groups, Side};
use lab::traffic::UdpProbe;
use serde_json::{Value, json};

use crate::TANDEM;
use crate::support::{ECHO, Load};

pub(crate) const CASES: &[Case] = &[
    case!(either_node_goes_on_with_the_sessions_of_both),
    case!(an_upload_moves_to_its_node_and_outlives_it).slow(),
    case!(groups_move_one_by_one_and_nothing_is_lost)
        .slow()
        .exclusive(),
    case!(groups_come_together_when_the_fabric_is_lost).slow(),
    case!(answers_leave_by_the_other_node_when_the_owner_has_no_link).slow(),
    case!(answers_avoid_a_link_that_leads_nowhere).slow(),
    case!(a_group_is_not_given_to_a_node_that_is_cut_off_from_it).slow(),
    case!(a_node_without_a_link_to_the_first_group_follows_it_too).slow(),
];

const CONNECTIONS: u32 = 30;
const APART: [Side; 2] = [Side::A, Side::B];
/// A busy machine loses a packet of a thousand a second now and then; a gap would lose dozens.
const STRAYS: u64 = 5;

/// A pair whose groups are where they belong, under traffic that has to cross.
fn apart(sandbox: &Sandbox, advertisement_ms: u16) -> Result<(Pair, Load)> {
    let files = Files {
        advertisement_ms,
        groups: Groups::Apart,
        ..Files::default()
    };
    let mut pair = Pair::prepare(sandbox, TANDEM, files)?;
    for member in Member::ALL {
        pair.start(member)?;
    }
    protected(&pair, APART)?;
    let load = Load::start(&pair, CONNECTIONS)?;
    pair.copied(load.sessions())?;
    Ok((pair, load))
}

/// Waits until `asked` says that the LAN and the WAN are on these nodes; gives all that it says.
fn placed(pair: &Pair, asked: Side, [lan, wan]: [Side; 2]) -> Result<Value> {
    let placed = wait::until("the groups to be in their places", || {
        let view = pair.show(asked, "ha")?;
        let found = ["/groups/0/active_on", "/groups/1/active_on"].map(|at| view.pointer(at));
        let wanted = [lan, wan].map(|side| json!([side.name()]));
        ensure!(found == wanted.each_ref().map(Some), "{view}");
        Ok(Some(view))
    });
    placed.with_context(|| pair.last_words(Member::Node(asked), 20))
}

/// The same by the word of both nodes, and either may fail.
fn protected(pair: &Pair, places: [Side; 2]) -> Result<()> {
    for side in Side::BOTH {
        placed(pair, side, places)?;
        pair.verdict(side, "protected")?;
    }
    Ok(())
}

/// New connections of both families, with frames that the HA links carry in pieces only.
fn bulk_passes(pair: &Pair) -> Result<()> {
    for server in [IpAddr::from(SERVER), SERVER_V6.into()] {
        let (mut client, mut server, _) = tcp_pair(&pair.network, server)?;
        bulk(&mut client, &mut server)?;
    }
    Ok(())
}

fn either_node_goes_on_with_the_sessions_of_both(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, mut load) = apart(sandbox, 100)?;
    bulk_passes(&pair)?;
    ensure!(pair.of_sessions(Side::A, "fabric-packets-crossed")? > 0.0);
    for lost in [Side::B, Side::A] {
        pair.copied(load.sessions())?;
        pair.fail(lost)?;
        placed(&pair, lost.other(), [lost.other(); 2])?;
        load.everything_goes_on()?;
        load.open(&pair, CONNECTIONS)?;

        pair.network.plug_in(lost)?;
        pair.start(Member::Node(lost))?;
        protected(&pair, APART)?;
        load.everything_goes_on()?;
    }
    load.stop_unharmed()
}

fn an_upload_moves_to_its_node_and_outlives_it(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, load) = apart(sandbox, 100)?;
    let (mut client, mut server, _) = tcp_pair(&pair.network, SERVER.into())?;
    let mut upload = |kilobytes| {
        (0..kilobytes / 16).try_for_each(|_| {
            client.write_all(&[7; 16_000])?;
            server.read_exact(&mut [0; 16_000])
        })
    };
    upload(4_000)?;
    let taken = pair.of_sessions(Side::A, "fabric-sessions-taken")?;
    ensure!(taken < 1.0, "nothing says that the WAN takes its packets");
    let track =
        format!("config authority router pair redundancy-group wan track {SERVER} weight 100\n");
    pair.commit(Side::A, &(pair.runs(Side::A)? + &track))?
        .did("is committed")?;
    wait::until_true("the session to move", || {
        upload(4_000)?;
        Ok(pair.of_sessions(Side::A, "fabric-sessions-taken")? > 0.0)
    })?;
    load.stop_unharmed()?;
    let crossed = |side| pair.of_sessions(side, "fabric-packets-crossed");
    let before = [crossed(Side::A)?, crossed(Side::B)?];
    upload(8_000)?;
    let [there, back] = [crossed(Side::A)? - before[0], crossed(Side::B)? - before[1]];
    ensure!(
        there < 100.0 && back > 100.0,
        "{there} cross, and {back} back"
    );
    // Its link leads nowhere any more: it uses the other node's.
    let port = pair.network.node(Side::A).wan.clone();
    pair.network.cut(Side::A, &port, Cut::Silent)?;
    upload(160)?;
    pair.network.restore(Side::A, &port)?;
    protected(&pair, APART)?;
    pair.fail(Side::A)?;
    placed(&pair, Side::B, [Side::B; 2])?;
    bulk(&mut client, &mut server)
}

fn groups_move_one_by_one_and_nothing_is_lost(sandbox: &Sandbox) -> Result<()> {
    let (pair, load) = apart(sandbox, 100)?;
    let target = SocketAddr::from((SERVER, ECHO));
    let probe = UdpProbe::start(&pair.network.client, target, Duration::from_millis(1))?;
    pair.copied(load.sessions() + 1)?;
    let order = |side, words: &[&str]| pair.tell(side, &[&["request", "ha"], words].concat());

    order(Side::A, &["switchover", "--group", "wan"])?.is(1, &["run the command on node b"])?;
    order(Side::A, &["switchover", "--group", "dmz"])?.is(1, &["it has lan, wan"])?;
    order(Side::A, &["switchover"])?.did("Node b is active for lan:")?;
    protected(&pair, [Side::B; 2])?;
    order(Side::B, &["drill"])?.is(1, &["name one of them with --group"])?;
    order(Side::B, &["switchover", "--group", "wan"])?.did("Node a is active for wan:")?;
    protected(&pair, [Side::B, Side::A])?;
    order(Side::A, &["maintenance"])?.did("Node b took over after")?;
    placed(&pair, Side::B, [Side::B; 2])?;

    load.everything_goes_on()?;
    let report = probe.stop().whole();
    ensure!(report.sent > 0 && report.lost <= STRAYS, "{report:?}");
    load.stop_unharmed()
}

fn groups_come_together_when_the_fabric_is_lost(sandbox: &Sandbox) -> Result<()> {
    let (pair, load) = apart(sandbox, integration::ALONE_ON_THE_LAN_MS)?;
    pair.network.cut_ha(Side::B)?;
    placed(&pair, Side::A, [Side::A; 2])?;
    load.everything_goes_on()?;
    wait::throughout(Duration::from_secs(3), || {
        ensure!(!pair.ha(Side::B)?.is_active(), "node b has a group again");
        Ok(())
    })?;

    pair.network.restore_ha(Side::B)?;
    protected(&pair, APART)?;
    load.everything_goes_on()?;
    load.stop_unharmed()
}

fn answers_leave_by_the_other_node_when_the_owner_has_no_link(sandbox: &Sandbox) -> Result<()> {
    let (pair, load) = apart(sandbox, 100)?;
    let port = pair.network.node(Side::B).lan.clone();
    pair.network.cut(Side::B, &port, Cut::Carrier)?;
    pair.verdict(Side::B, "unprotected")?;
    load.everything_goes_on()?;
    // Nobody knows the client's IPv6 address yet.
    bulk_passes(&pair)?;
    placed(&pair, Side::B, APART)?;

    pair.network.restore(Side::B, &port)?;
    protected(&pair, APART)?;
    load.everything_goes_on()?;
    load.stop_unharmed()
}

fn answers_avoid_a_link_that_leads_nowhere(sandbox: &Sandbox) -> Result<()> {
    let (pair, load) = apart(sandbox, 100)?;
    let port = pair.network.node(Side::B).lan.clone();
    pair.network.cut(Side::B, &port, Cut::Silent)?;
    load.everything_goes_on()?;
    placed(&pair, Side::B, APART)?;
    load.stop_unharmed()
}

fn a_group_is_not_given_to_a_node_that_is_cut_off_from_it(sandbox: &Sandbox) -> Result<()> {
    let (pair, _load) = apart(sandbox, integration::ALONE_ON_THE_LAN_MS)?;
    let port = pair.network.node(Side::A).wan.clone();
    pair.network.cut(Side::A, &port, Cut::Silent)?;
    let says = |view, words| {
        wait::until_true(words, || {
            Ok(pair.show(Side::B, view)?.to_string().contains(words))
        })
    };
    says("ha", "interface wan (wan0) has a carrier")?;
    says("ha explain", "forwarding stops until it recovers")?;
    pair.network.cut_ha(Side::B)?;
    says("redundancy-groups", "cannot take over this group")?;
    let history = pair.show(Side::B, "redundancy-groups")?.to_string();
    ensure!(
        !history.contains("the peer has the first group"),
        "{history}"
    );
    Ok(())
}

fn a_node_without_a_link_to_the_first_group_follows_it_too(sandbox: &Sandbox) -> Result<()> {
    let (pair, load) = apart(sandbox, integration::ALONE_ON_THE_LAN_MS)?;
    let port = pair.network.node(Side::B).lan.clone();
    pair.network.cut(Side::B, &port, Cut::Carrier)?;
    pair.network.cut_ha(Side::B)?;
    placed(&pair, Side::A, [Side::A; 2])?;
    load.everything_goes_on()?;
    load.stop_unharmed()
}
