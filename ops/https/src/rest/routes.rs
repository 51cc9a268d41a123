//! The REST routes, built from each gRPC method's `call` option in the schema.

use std::sync::LazyLock;

use axum::http::Method;
use proto::call::{CALLS, CallSpec, Requirement};

#[derive(Debug)]
pub(crate) struct Route {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    pub(crate) call: &'static CallSpec,
}

impl Route {
    /// Whether the route honours `Idempotency-Key`. Unprivileged and read-only calls are safe to repeat, and must not
    /// fill the cache.
    pub(crate) fn takes_idempotency_key(&self) -> bool {
        let requires = self.call.requires;
        self.method != Method::GET
            && !matches!(requires, Requirement::Nothing | Requirement::ConfigRead)
    }
}

pub(crate) static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    let routes = CALLS.iter().flat_map(|&call| {
        call.routes().filter_map(move |(method, path)| {
            Some(Route {
                method: method.parse().ok()?,
                path,
                call,
            })
        })
    });
    routes.collect()
});

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proto::call::RouteKind;

    use super::*;

    #[test]
    fn every_grpc_method_has_a_rest_route_of_its_own() {
        let routed: BTreeSet<_> = ROUTES.iter().map(|route| route.call.name).collect();
        assert_eq!(routed, CALLS.iter().map(|call| call.name).collect());
        let paths = ROUTES.iter().map(|it| (it.method.as_str(), it.path));
        assert_eq!(paths.collect::<BTreeSet<_>>().len(), ROUTES.len());
    }

    #[test]
    fn paginated_route_names_a_list_of_its_reply() {
        for call in CALLS {
            let reply = ops::method_descriptor(call.name).unwrap().output();
            assert_eq!(
                reply
                    .get_field_by_name(call.list)
                    .is_some_and(|it| it.is_list()),
                matches!(call.kind, RouteKind::Pages | RouteKind::PagesBack),
                "{call:?}"
            );
        }
    }
}
