//! The check of FRR's version.

use std::os::unix::fs::{PermissionsExt, symlink};

use anyhow::{Result, ensure};
use integration::Pair;
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;

use super::provider::{ProviderProtocols, ProviderRouter, RoutingSoftware};
use super::{BGP_CONFIG, expand_config_abbreviations};
use crate::router;

pub(super) fn an_unsupported_frr_is_refused_until_it_is_replaced(sandbox: &Sandbox) -> Result<()> {
    let directory = sandbox.directory().join("old-frr");
    let zebra = directory.join("zebra");
    std::fs::create_dir(&directory)?;
    std::fs::write(&zebra, "#!/bin/sh\necho zebra version 7.5.1\n")?;
    std::fs::set_permissions(&zebra, PermissionsExt::from_mode(0o755))?;
    let spec = router()
        .node_keys(&format!("frr-directory = \"{}\"", directory.display()))
        .more_config(&expand_config_abbreviations(&format!(
            "I router-id 203.0.113.1{BGP_CONFIG}"
        )));
    let (pair, _) = Pair::launch(sandbox, spec)?;
    for side in Side::BOTH {
        pair.wait_for_show_text(side, "ha", "found 7.5, need 8.4 to 10")?;
        let log = pair.log_tail(Member::Node(side), 1_000);
        ensure!(!log.contains("zebra exited"), "{log}");
    }

    let provider = ProviderRouter::start(&pair, RoutingSoftware::Bird, ProviderProtocols::Bgp)?;
    std::fs::remove_dir_all(&directory)?;
    symlink("/usr/lib/frr", &directory)?;
    provider.wait_for_route("192.0.2.0/24 ")
}
