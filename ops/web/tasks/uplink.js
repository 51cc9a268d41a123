// @ts-check
// Changes the static IPv4 address and gateway of an uplink, and the settings that repeat them.

import { BlockForm, setLeaf } from "../config/form.js";
import { ipv4Address, withLength } from "../config/networks.js";
import { parseSubnet } from "../config/prefix.js";
import { members } from "../config/tree.js";
import { shortForm, text } from "./controls.js";

/** @import { Entry } from "../config/tree.js" */

/** @type {(entries: Entry[], leaf: string, old: string, next: string) => string[]} */
const replaceValue = (entries, leaf, old, next) =>
  entries.flatMap((entry) => setLeaf(entry, entry.schema(leaf), members(entry.data, leaf).map((it) => (it === old || it === `${old}/32` ? it.replace(old, next) : it))));

/** @type {(router: Entry, old: string, next: string) => string[]} */
const replaceGateway = (router, old, next) => [
  ...replaceValue(router.all("service-route next-hop"), "gateway-ip", old, next),
  ...replaceValue(router.all("routing static-route"), "next-hop", old, next),
];

/** @param {import("../config/context.js").Context} context @param {Entry} uplink */
export function changeUplinkAddress(context, uplink) {
  const old = ipv4Address(uplink);
  if (!old) return;
  const oldGateway = old.text("gateway");
  const address = text("Address", { required: true, value: withLength(old) });
  const gateway = text("Gateway", { required: Boolean(oldGateway), value: oldGateway });
  const note = "Port forwards and routes follow the change. Connections that use the old address end.";
  shortForm(context, `Change the address of ${uplink.name}`, { note, fields: [address, gateway] }, () => {
    const subnet = parseSubnet(address.value() ?? "", Number(old.text("prefix-length")));
    const nextGateway = gateway.value();
    const form = new BlockForm(old, { ...old.data, "ip-address": subnet.address, "prefix-length": subnet.length, gateway: nextGateway });
    // Source NAT uses the first address.
    const halves = [uplink, uplink.half].filter((it) => it && !it.isMirror && subnet.address !== old.name);
    return [
      ...form.edits(uplink),
      ...halves.map((it) => `move ${it?.path} address ${subnet.address} first`),
      ...replaceValue(context.authority.all("service"), "address", old.name, subnet.address),
      ...(oldGateway && nextGateway ? replaceGateway(context.router, oldGateway, nextGateway) : []),
    ];
  });
}
