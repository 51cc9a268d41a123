//! Builds the host services of a network-interface.

use super::authority::{build_access_policy, build_transports, try_map_to_vec};
use crate::candidate::Block;
use crate::keyword;
use crate::problem::Problem;
use crate::schema::authority::ACCESS_POLICY;
use crate::schema::host_service::HOST_SERVICE_ENABLED;
use crate::valid::HostService;
use crate::validate::host_service::host_service_entries;

pub(super) fn host_services(interface: &Block) -> Result<Vec<HostService>, Problem> {
    let mut services = Vec::new();
    for (address, block) in host_service_entries(interface) {
        let Some(kind) = keyword::parse_keyword(block.key()) else {
            continue;
        };
        let is_enabled: bool = block.get(&HOST_SERVICE_ENABLED)?;
        // A disabled entry on an address overrides an enabled entry on the interface, so it is kept.
        if is_enabled || address.is_some() {
            let policies = block.blocks(&ACCESS_POLICY).filter(|_| is_enabled);
            let access_policies = try_map_to_vec(policies, build_access_policy)?;
            services.push(HostService {
                kind,
                address,
                is_enabled,
                transports: build_transports(block)?,
                access_policies,
            });
        }
    }
    services.sort_by_key(|it| (it.address.is_none(), it.kind));
    Ok(services)
}
