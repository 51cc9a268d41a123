//! Two routers on the bench, peers of each other: a branch with the client, a hub with the server, and two paths between them.

mod attacks;
mod duplication;
mod encryption;
mod firewall;
mod metadata;
mod paths;
mod recovery;
mod sites;
mod upkeep;
mod waypoints;
mod world;
