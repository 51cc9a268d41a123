//! Peers with key pairs, and a released build as the peer with a shared key.

use anyhow::{Context as _, Result, ensure};
use integration::release::THIRD_RELEASE;
use integration::reply::{array_field, string_field};
use integration::svr::SvrSites;
use integration::{sockets, wait};
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::svr_peers::{
    BRANCH_KEY_PAIR, FILE_SERVER, FILE_SERVER_V6, FIRST_PATH_ISP_ADDRESS, HUB_KEY_PAIR, NAT_RULES,
    SvrOptions,
};
use serde_json::Value;

use crate::TANDEM_BINARY;
use crate::svr_peers::run_program_with_argument;

pub(crate) const CASES: &[Case] = &[
    case!(key_pair_sessions_survive_a_takeover_and_end_with_the_key),
    case!(last_release_is_a_peer_with_a_shared_key).mark_as_slow(),
];

fn start_behind_nat(sandbox: &Sandbox, options: SvrOptions) -> Result<SvrSites> {
    let options = SvrOptions {
        branch_address_seen_by_hub: FIRST_PATH_ISP_ADDRESS,
        ..options
    };
    SvrSites::start(sandbox, TANDEM_BINARY, options, |provider| {
        run_program_with_argument(provider, "nft", NAT_RULES)
    })
}

/// The hub's entry in `show peers` on the branch's active node, and the whole reply.
fn authentication_of_hub(sites: &SvrSites) -> Result<(Value, Value)> {
    let reply = sites.branch.show(sites.active_branch_node, "peers")?;
    let entry = array_field(&reply, "authentication").first().cloned();
    Ok((entry.with_context(|| reply.to_string())?, reply))
}

/// Checks that open downloads and new connections survive a takeover at the branch and a restart of the hub.
fn check_takeover_and_hub_restart(sites: &mut SvrSites) -> Result<()> {
    let mut downloads = sites.start_downloads(10)?;
    sites.branch.wait_for_replication(10)?;
    sites.fail_over()?;
    downloads.send_blocks()?;
    downloads.verify_blocks()?;
    sites.wait_for_path_states(["up"; 3])?;
    sites.hub.kill_and_delete_data()?;
    downloads.send_blocks()?;
    sites.hub.start()?;
    downloads.verify_blocks()?;
    sites.wait_for_path_states(["up"; 3])?;
    for server in [FILE_SERVER.into(), FILE_SERVER_V6.into()] {
        let (mut near, mut far) = sites.connect(server)?;
        sockets::check_two_way_bulk_transfer(&mut near, &mut far)?;
    }
    Ok(())
}

fn key_pair_sessions_survive_a_takeover_and_end_with_the_key(sandbox: &Sandbox) -> Result<()> {
    let options = SvrOptions {
        encrypted: true,
        uses_key_pairs: true,
        ..SvrOptions::default()
    };
    let mut sites = start_behind_nat(sandbox, options)?;
    check_takeover_and_hub_restart(&mut sites)?;
    let (hub, reply) = authentication_of_hub(&sites)?;
    ensure!(
        string_field(&reply, "public_key") == BRANCH_KEY_PAIR.public
            && string_field(&hub, "method") == "key-pair"
            && string_field(&hub, "public_key") == HUB_KEY_PAIR.public,
        "{reply}"
    );
    let (branch, node) = (&sites.branch, sites.active_branch_node);
    branch
        .run_cli(node, &["show", "peers"])?
        .expect_exit(0, &["key-pair", BRANCH_KEY_PAIR.public])?;
    let shown = branch.running_config(node)?;
    ensure!(shown.contains("private-key") && !shown.contains(BRANCH_KEY_PAIR.private));

    let _open = sites.connect(FILE_SERVER.into())?;
    let key = "router pair peer hub public-key";
    let lines = [
        &format!("config authority {key} /TOE4TKtAqVsePRVR+5AA43HkAK5DSntkOCO7nYq5xU="),
        &format!("delete config authority {key} {}", HUB_KEY_PAIR.public),
    ];
    branch
        .run_cli(node, &["shell", lines[0], lines[1], "commit"])?
        .expect_success("is committed")?;
    wait::until_true("the end of the hub's sessions", || {
        let (hub, reply) = authentication_of_hub(&sites)?;
        ensure!(string_field(&hub, "problem") == "key-mismatch", "{reply}");
        let sessions = branch.show(node, "sessions --service files")?;
        Ok(array_field(&sessions, "sessions").is_empty())
    })?;
    wait::until_true("a problem at the hub, which still has keys", || {
        let reply = sites.hub.observer().show("peers")?;
        let mut entries = array_field(&reply, "authentication").iter();
        Ok(entries.any(|it| !string_field(it, "problem").is_empty()))
    })
}

fn last_release_is_a_peer_with_a_shared_key(sandbox: &Sandbox) -> Result<()> {
    let options = SvrOptions {
        encrypted: true,
        ..SvrOptions::default()
    };
    let mut sites = start_behind_nat(sandbox, options)?;
    sites.hub.kill_and_delete_data()?;
    sites.hub.set_program(THIRD_RELEASE.binary_path()?.into());
    sites.hub.start()?;
    wait::until_true("the paths of the released hub", || {
        let reply = sites.hub.observer().show("peers")?;
        let paths = array_field(&reply, "paths");
        Ok(paths.len() == 3 && paths.iter().all(|it| string_field(it, "status") == "up"))
    })?;
    sites.wait_for_path_states(["up"; 3])?;
    // This peer still uses its shared key, although it has a prefix list and another peer has a key pair.
    let private_key = format!("router pair private-key {}", BRANCH_KEY_PAIR.private);
    let other_peer = format!("router pair peer other public-key {}", HUB_KEY_PAIR.public);
    let limit = "router pair peer hub prefix 198.19.0.0/24";
    let limit_v6 = "router pair peer hub prefix 2001:db8:4::/64";
    let settings = [private_key.as_str(), &other_peer, limit, limit_v6];
    sites
        .branch
        .commit_settings(sites.active_branch_node, &settings)?;
    check_takeover_and_hub_restart(&mut sites)?;
    let (hub, reply) = authentication_of_hub(&sites)?;
    ensure!(string_field(&hub, "method") == "shared-key", "{reply}");
    Ok(())
}
