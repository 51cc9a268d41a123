//! Renders a [`Site`] as the configuration of a pair. The source machine becomes node a, which node b mirrors.

mod forwards;
mod interfaces;
mod nat;
mod precedence;
mod routes;
mod rules;

use super::Site;
use super::rule::Combiner;
use crate::report::{ImportError, ImportResult};
use crate::statement::Statement;

impl Site {
    pub(crate) fn write(mut self) -> Result<ImportResult, ImportError> {
        if self.interfaces.iter().all(|it| it.device.is_none()) {
            return Err(ImportError::Missing(
                "enabled Ethernet interface with an address",
            ));
        }
        Combiner::default().count(0, self.rules.len())?;
        if self.nat_rules.len() + self.forwards.len() + self.mappings.len() > 4000 {
            return Err(ImportError::TooLarge("4,000 NAT entries"));
        }
        let mut authority = Statement::block("authority", &[]);
        authority.set("name", "imported");
        interfaces::write_tenants(&mut self, &mut authority);
        routes::write_static_routes(&mut self);
        routes::write_uplink_groups(&mut self, &mut authority);
        forwards::write_forwards(&mut self)?;
        for service in authority.find_all_mut("service") {
            service.set("scope", "rules");
        }
        precedence::omit_shadowed_denials(&mut self);
        nat::write_nat(&mut self);
        std::mem::take(&mut self.sets).write(&mut authority, &mut self.notes);
        authority.body.append(&mut self.schedules);
        rules::write_rules(&mut self, authority.add_block("firewall", &[]));
        let router = authority.add_block("router", &["pair"]);
        router.add_block("node", &["a"]);
        router.add_block("node", &["b"]).set("mirror", "a");
        interfaces::write_interfaces(&mut self, router);
        router.body.extend(
            self.router
                .body
                .into_iter()
                .filter(|it| !it.body.is_empty()),
        );
        authority.merge_repeated();
        Ok(self.notes.finish(&authority))
    }
}
