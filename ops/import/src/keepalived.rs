//! Imports one machine's `keepalived.conf` as node `a` of a pair.
//!
//! Each pass removes the statements that it converts, and [`unconverted`] reports all others.

mod links;
mod parse;
mod routes;
mod unconverted;
mod vrrp;

use crate::report::{ImportError, ImportNotes, ImportResult, NoteKind};
use crate::source::normalize_text;
use crate::statement::Statement;

/// A commented-out example service that is appended to the output.
const COMMENTED_EXAMPLE_SERVICE: &str = "
# Tandem forwards nothing without a service. Add one for each rule of the old firewall, for example:
# config authority service internet address 0.0.0.0/0
# config authority service internet access-policy TENANT permission allow
# config authority router pair service-route internet service-name internet
# config authority router pair service-route internet next-hop a UPLINK gateway-ip GATEWAY
# config authority router pair node a device-interface DEVICE network-interface UPLINK source-nat true
";

/// Converts the text of a `keepalived.conf` to a Tandem configuration.
pub fn convert_keepalived(text: &str) -> Result<ImportResult, ImportError> {
    let mut source = parse::parse(&normalize_text(text)?)?;
    let mut report = ImportNotes::default();
    links::resolve_vmac_devices(&mut source);
    let links = links::take_addresses_by_link(&mut source, &mut report);
    if links.is_empty() {
        return Err(ImportError::Missing(
            "vrrp_instance with an interface and a virtual address ('include' is not followed)",
        ));
    }
    let mut authority = Statement {
        is_block: true,
        ..Statement::new("authority", &[])
    };
    authority.set("name", "imported");
    for link in links.values() {
        authority.add_block("tenant", &[&link.name]);
    }
    let router = authority.add_block("router", &["pair"]);
    links::write_interfaces(&links, router.add_block("node", &["a"]));
    router.add_block("node", &["b"]).set("mirror", "a");
    vrrp::convert_instances(&mut source, &links, router, &mut report);
    routes::convert_routes(&mut source, &links, router, &mut report);
    unconverted::note_unconverted_statements(&source, &mut report);
    report.add_note(NoteKind::Security, &Statement::new("firewall", &[]), "keepalived.conf shows no firewall rules, NAT or kernel routes, and nftables does not see Tandem's traffic; nothing is forwarded until you add services");
    let mut import = report.finish(&authority);
    import.configuration.push_str(COMMENTED_EXAMPLE_SERVICE);
    Ok(import)
}
