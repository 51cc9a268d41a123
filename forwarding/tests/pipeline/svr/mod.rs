//! SVR tests with two simulated peer routers: a branch with the client, a hub with the server, and two paths between
//! them.

mod attacks;
mod changing_paths;
mod claims;
mod duplication;
mod encryption;
mod fail_closed;
mod fallback;
mod firewall;
mod keepalives;
mod key_pairs;
mod key_settings;
mod metadata;
mod multiplexing;
mod overload;
mod path_mtu;
mod paths;
mod recovery;
mod relay;
mod restores;
mod shaping;
mod silence;
mod sites;
mod three_routers;
mod waypoints;
mod world;
