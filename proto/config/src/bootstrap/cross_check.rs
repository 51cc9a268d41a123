//! Checks that `node.toml` and the replicated configuration name the same nodes.

use super::{Bootstrap, MemberKind};
use crate::problem::{Problem, Severity};
use crate::valid::Valid;

impl Bootstrap {
    /// Compares this `node.toml` with the configuration `valid`, and returns the mismatches.
    ///
    /// Member names and node names must agree, since roles, routes and sessions refer to both.
    pub fn mismatches_with_config(&self, valid: &Valid) -> Vec<Problem> {
        let Some(router) = valid.router(self.router.as_str()) else {
            let known = valid.routers().iter().map(|router| router.name.as_str());
            let known: Vec<_> = known.collect();
            return vec![mismatch_problem(
                "router",
                self.router.as_str(),
                "the configuration has no router of this name",
                format!("write one of {}", known.join(", ")),
            )];
        };
        let nodes: Vec<_> = router.nodes.iter().map(|node| node.name.as_str()).collect();
        let members = self.members.iter().enumerate();
        let mut problems: Vec<_> = members
            .filter(|(_, member)| member.kind == MemberKind::Node)
            .filter(|(_, member)| router.node(member.name.as_str()).is_none())
            .map(|(index, member)| {
                mismatch_problem(
                    &format!("member[{}].name", index + 1),
                    member.name.as_str(),
                    "the configuration's router has no node of this name",
                    format!("write one of {}", nodes.join(", ")),
                )
            })
            .collect();
        let is_member = |node: &str| self.members.iter().any(|it| it.name.as_str() == node);
        for node in nodes {
            if !is_member(node) {
                problems.push(Problem {
                    severity: Severity::Warning,
                    ..mismatch_problem(
                        "member",
                        node,
                        "this node is configured but is not a cluster member yet",
                        "join it with a token from 'tandem cluster token', or add a [[member]] of this name if members \
                         are listed manually"
                            .to_owned(),
                    )
                });
            }
        }
        problems
    }
}

fn mismatch_problem(path: &str, value: &str, reason: &str, next_step: String) -> Problem {
    Problem {
        value: Some(value.to_owned()),
        ..Problem::error(None, path, reason, next_step)
    }
}
