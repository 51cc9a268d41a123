// @ts-check
// Adds a WireGuard user, and shows the configuration for the user's device.

import { call } from "../api.js";
import { draft } from "../config/candidate.js";
import { namesOf } from "../config/networks.js";
import { button, closer, dialog, download, h } from "../dom.js";
import { named } from "../words.js";
import { check, shortForm, text } from "./controls.js";

/** @typedef {{edits: string[], client_config: string, qr_rows: string[], notes: string[]}} PreparedUser */

/** The modules of light border that a scanner needs. */
const QUIET_ZONE = 4;
/** WireGuard names its interface after the file. */
const MAX_FILE_STEM = 15;

/** @param {string[]} rows */
function qrCode(rows) {
  const d = rows.flatMap((row, y) => [...row.matchAll(/1+/g)].map(({ index, 0: run }) => `M${index} ${y}h${run.length}v1H${index}z`)).join("");
  const size = rows.length + 2 * QUIET_ZONE;
  return h("svg.qr", { viewBox: `${-QUIET_ZONE} ${-QUIET_ZONE} ${size} ${size}`, role: "img", "aria-label": "QR code" }, h("path", { d }));
}

/** @param {string} name @param {PreparedUser} user Waits for the commit dialog, if one is open. */
function showConfiguration(name, user) {
  const open = document.querySelector("dialog[open]");
  if (open) return open.addEventListener("close", () => showConfiguration(name, user));
  const save = () => download(`${name.slice(0, MAX_FILE_STEM)}.conf`, new Blob([user.client_config]));
  dialog(
    `VPN access for ${name}`,
    h("p", "Scan the code with the WireGuard app, or download the file. ", h("strong", "This is the only copy of the user's private key.")),
    draft && h("p.warn", "It works after you commit the candidate."),
    user.notes.map((it) => h("p.faint", it)),
    user.qr_rows.length > 0 && qrCode(user.qr_rows),
    h("details", h("summary", "Show as text"), h("pre", user.client_config)),
    h("footer", h("div.row", button("Download", save, ".primary"), closer())),
  );
}

/** @param {import("../config/context.js").Context} context */
export function addVpnUser(context) {
  const tunnels = namesOf(context.router.all("tunnel").filter((it) => it.data?.wireguard));
  const title = text("Name", { required: true, placeholder: "anna-phone" });
  const publicAddress = text("Public address or host name", { placeholder: "automatic" });
  const allTraffic = check("Send Internet traffic through the VPN", false);
  const tunnel = text("Tunnel", { placeholder: "automatic", suggestions: tunnels, help: "A new name creates a tunnel." });
  const networks = text("Networks", { placeholder: "automatic", help: "The only prefixes that this user may reach." });
  const subnet = text("Subnet of a new tunnel", { placeholder: "a free /24" });
  const note = `Each device needs its own user.${tunnels.length > 0 ? "" : " The first one also creates a WireGuard tunnel, and a rule that lets its users reach the LAN."}`;
  /** @type {PreparedUser} */
  let user;
  const box = shortForm(context, "Add VPN user", { note, fields: [title, publicAddress, allTraffic], rare: [tunnel, networks, subnet] }, async () => {
    user = await call("POST", "/tunnels/prepare-user", {
      base: context.candidate.base,
      ...draft,
      name: named(title.input.value),
      tunnel: tunnel.value(),
      public_address: publicAddress.value(),
      networks: networks.values(),
      all_traffic: allTraffic.input.checked,
      subnet: subnet.value(),
    });
    return user.edits;
  });
  box.addEventListener("saved", () => showConfiguration(named(title.input.value), user));
}
