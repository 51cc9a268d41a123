//! SVR tests with two simulated peer routers: a branch with the client, a hub with the server, and two paths between
//! them.

mod attacks;
mod duplication;
mod encryption;
mod firewall;
mod keepalives;
mod metadata;
mod paths;
mod recovery;
mod sites;
mod waypoints;
mod world;
