// @ts-check
// Finds the networks, uplinks and DHCP servers of a router's configuration.

import { contains } from "./prefix.js";

/** @import { Entry } from "./tree.js" */

/** @param {Entry} router Returns its network-interfaces and tunnels. */
export const allNetworks = (router) => [...router.all("node device-interface network-interface"), ...router.all("tunnel")];

/** @param {Entry} network */
export const isUplink = ({ item, data }) => item.name !== "tunnel" && ["source-nat", "egress-source-nat-pool", "pppoe", "ipv6-client"].some((it) => data?.[it]);

/** @param {Entry[]} entries */
export const namesOf = (entries) => [...new Set(entries.map((it) => it.name))];

/** @param {Entry} router */
export const uplinkNames = (router) => namesOf(allNetworks(router).filter(isUplink));

/** @param {Entry} address */
export const withLength = (address) => `${address.name}/${address.text("prefix-length")}`;

/** @param {Entry} network */
export const ipv4Address = (network) => network.all("address").find((it) => !it.name.includes(":"));

/** @type {(router: Entry, host: string) => Entry | undefined} The router's address in the subnet of a host. */
export const subnetOf = (router, host) => allNetworks(router).flatMap((it) => it.all("address")).find((it) => contains(withLength(it), host));

/** @param {Entry} router */
export const dhcpServers = (router) => router.all("node device-interface network-interface address host-service").filter((it) => it.name === "dhcp-server");

/** @param {Entry} server */
export const reservationsOf = (server) => [...server.all("static-assignment"), ...server.all("address-pool static-assignment")];
