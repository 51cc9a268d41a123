// @ts-check
// Finds the networks and uplinks of a router's configuration.

/** @import { Entry } from "./tree.js" */

/** @param {Entry} router Returns its network-interfaces and tunnels. */
export const allNetworks = (router) => [...router.all("node device-interface network-interface"), ...router.all("tunnel")];

/** @param {Entry} network */
export const isUplink = ({ item, data }) => item.name !== "tunnel" && ["source-nat", "egress-source-nat-pool", "pppoe", "ipv6-client"].some((it) => data?.[it]);

/** @param {Entry} address */
export const withLength = (address) => `${address.name}/${address.text("prefix-length")}`;
