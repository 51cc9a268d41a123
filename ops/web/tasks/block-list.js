// @ts-check
// Blocks a list of addresses in both directions: an address set and two rules before all others.

import { creation } from "../config/form.js";
import { uplinkNames } from "../config/networks.js";
import { placeRules } from "../config/rule-order.js";
import { named } from "../words.js";
import { check, shortForm, splitList, text } from "./controls.js";

/** @param {import("../config/context.js").Context} context */
export function blockList(context) {
  const { authority, router } = context;
  const uplinks = uplinkNames(router);
  const title = text("Name", { required: true, placeholder: "unwanted" });
  const url = text("URL", { type: "url", placeholder: "a list that the router downloads" });
  const list = text("Addresses", { rows: 6, help: "Addresses, prefixes, ranges or host names. Comments start with # or a semicolon." });
  const onUplinks = check(`Only on ${uplinks.join(", ")}`, true, "Public lists often include private networks.");
  const note = "Blocks connections to and from these addresses, including port forwards. Until a URL or host name has been fetched, the rules block every new connection.";
  shortForm(context, "Block a list", { note, fields: [title, url, list, ...(uplinks.length > 0 ? [onUplinks] : [])] }, () => {
    const name = named(title.input.value);
    const values = splitList(list.input.value.replace(/[#;].*/g, ""));
    if (values.length === 0 && !url.value()) throw new Error("Enter addresses or a URL.");
    const isHostName = (/** @type {string} */ it) => /\.[a-z][\w-]*\.?$/i.test(it);
    const set = { name, url: url.value(), address: values.filter((it) => !isHostName(it)), "host-name": values.filter(isHostName) };
    const interfaces = onUplinks.input.checked ? uplinks : [];
    const rules = [
      { description: `Block from ${name}`, "ingress-interface": interfaces, source: name, action: "drop" },
      { description: `Block to ${name}`, "egress-interface": interfaces, destination: name, action: "reject" },
    ];
    return [...creation(authority, "address-set", set), ...placeRules(authority, rules, 0).edits];
  });
}
