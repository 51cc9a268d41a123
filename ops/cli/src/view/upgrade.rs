//! Renders the replies of `tandem cluster upgrade`.

use proto::ops::{UpgradeMember, UpgradeReply};

use crate::render::Table;
use crate::view::{View, ViewOptions};

impl View for UpgradeReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let titles = ["Member", "Kind", "Software", "Supported versions"];
        let table =
            Table::with_rows(titles, self.members.iter().map(member_row)).render(options.rows);
        let version = self.cluster_version;
        let next = match &self.next_step {
            Some(step) => format!("Next step towards version {}: {step}.", self.target_version),
            None => format!("Version {version} is finalized. No upgrade is in progress."),
        };
        format!("Cluster version {version}\n{table}{next}\n")
    }
}

fn member_row(member: &UpgradeMember) -> [String; 4] {
    let versions = match member.oldest_version.zip(member.newest_version) {
        Some((oldest, newest)) if oldest == newest => newest.to_string(),
        Some((oldest, newest)) => format!("{oldest} to {newest}"),
        None => "no answer".to_owned(),
    };
    let software = member.software.as_deref().unwrap_or("-").to_owned();
    [member.name.clone(), member.kind.clone(), software, versions]
}
