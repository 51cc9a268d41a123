//! The REST routes, built from each gRPC method's `call` option in the schema.

use std::sync::LazyLock;

use axum::http::Method;
use proto::call::{CALLS, CallSpec, Requirement};

pub(in crate::web) use crate::rpc::reflect::{call_by_name, method_descriptor};

pub(in crate::web) const API_BASE_PATH: &str = "/api/v1";

#[derive(Debug)]
pub(in crate::web) struct Route {
    pub(in crate::web) method: Method,
    pub(in crate::web) path: &'static str,
    pub(in crate::web) call: &'static CallSpec,
}

impl Route {
    /// Whether the route honours `Idempotency-Key`. Unprivileged and read-only calls are safe to repeat, and must not
    /// fill the cache.
    pub(in crate::web) fn takes_idempotency_key(&self) -> bool {
        let requires = self.call.requires;
        self.method != Method::GET
            && !matches!(requires, Requirement::Nothing | Requirement::ConfigRead)
    }
}

pub(in crate::web) static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    let routes = CALLS.iter().flat_map(|&call| {
        let paths = [
            (Method::GET, call.get),
            (Method::POST, call.post),
            (Method::PUT, call.put),
            (Method::PATCH, call.patch),
        ];
        paths.map(|(method, path)| Route { method, path, call })
    });
    routes.filter(|route| !route.path.is_empty()).collect()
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
            let reply = method_descriptor(call.name).unwrap().output();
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
