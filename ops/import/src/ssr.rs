//! Imports the output of SSR's `show config running`, in block or flat form.
//!
//! The passes first rewrite what Tandem expresses differently. [`filter`] then keeps whatever Tandem's schema
//! has, so a setting with SSR's name and meaning needs no code here.

mod filter;
mod interfaces;
mod parse;
mod redundancy;
mod route_policy;
mod routing;
mod security;
mod services;
mod uplinks;

use config::schema::authority::AUTHORITY;

use crate::report::{ImportError, ImportNotes, ImportResult, NoteKind};
use crate::source::normalize_text;
use crate::statement::Statement;

/// Converts the output of SSR's `show config running` to a Tandem configuration.
pub fn convert_ssr(text: &str) -> Result<ImportResult, ImportError> {
    let mut config = parse::parse(&normalize_text(text)?)?;
    let authority = config.take("authority").pop();
    let mut authority = authority.ok_or(ImportError::Missing("'config authority' statement"))?;
    let mut report = ImportNotes::default();
    for statement in &config.body {
        filter::report_unknown(statement, false, &mut report);
    }
    if authority.child("name").is_none() {
        authority.set("name", "imported");
        let message = "it has no name, and is now called 'imported'";
        report.add_note(NoteKind::Changed, &authority, message);
    }
    let is_conductor = |it: &Statement| {
        it.first_args_at_path("node role")
            .any(|role| role == "conductor")
    };
    let conductors = authority.take_if("router", is_conductor);
    report.note_dropped(&conductors, "Tandem needs no conductor");
    let mut policies = route_policy::RoutePolicies::take_from(&mut authority);
    for router in authority.find_all_mut("router") {
        interfaces::convert_devices(router, &mut report);
        redundancy::convert_redundancy(router, &mut report);
        routing::convert_routing(router, &mut policies, &mut report);
    }
    policies.add_notes(&mut report);
    services::convert_services(&mut authority, &mut report);
    services::define_internal_tenant(&mut authority, &mut report);
    security::convert_security(&mut authority, &mut report);
    filter::remove_unknown_statements(&mut authority, &AUTHORITY, false, &mut report);
    Ok(report.finish(&authority))
}
