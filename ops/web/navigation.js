// @ts-check
// The sections of the page, their screens, and the two rows of links.

import { may } from "./api.js";
import { dhcp } from "./config/dhcp.js";
import { dns } from "./config/dns.js";
import { rules } from "./config/firewall.js";
import { interfaces } from "./config/interfaces.js";
import { nat } from "./config/nat.js";
import { services } from "./config/policy.js";
import { sets } from "./config/sets.js";
import { vpn } from "./config/vpn.js";
import { fill, h } from "./dom.js";
import { users } from "./view/account.js";
import { alarms } from "./view/alarms.js";
import { appliance } from "./view/appliance.js";
import { clients } from "./view/clients.js";
import { config, history } from "./view/config.js";
import { events } from "./view/events.js";
import { failovers } from "./view/failovers.js";
import { network } from "./view/network.js";
import { overview } from "./view/overview.js";
import { reach } from "./view/reach.js";
import { processing, reports } from "./view/reports.js";
import { retention } from "./view/retention.js";
import { sessions } from "./view/sessions.js";
import { troubleshoot } from "./view/troubleshoot.js";

/**
 * @typedef {object} View What a screen gets from the frame; see `scope` in app.js.
 * @property {string} [argument]
 * @property {AbortSignal} signal
 * @property {() => void} again
 * @property {(name: string, work: () => unknown) => void} on
 * @property {() => void} followCommits
 * @property {(draw: () => unknown, element?: HTMLElement) => HTMLElement} live
 * @property {(work: () => Promise<unknown>) => void} poll
 * @property {(draw: () => Promise<unknown>, element?: HTMLElement) => HTMLElement & {refresh: () => void}} asked
 */
/** @typedef {{path: string, title: string, key: string, draw: (view: View) => unknown}} Screen `key` follows "g" in its shortcut. */

/** @type {(path: string, title: string, key: string, draw: Screen["draw"]) => Screen} */
const entry = (path, title, key, draw) => ({ path, title, key, draw });

const SECTIONS = [
  { title: "Overview", icon: "M4 4h7v9H4zM15 4h5v5h-5zM15 13h5v7h-5zM4 17h7v3H4z", screens: [entry("overview", "Overview", "o", overview)] },
  { title: "Clients", icon: "M5 5h14v10H5zM2 19h20", screens: [entry("clients", "Hosts", "l", clients), entry("sessions", "Sessions", "s", sessions)] },
  {
    title: "Network",
    icon: "M9 3h6v5H9zM3 16h6v5H3zM15 16h6v5h-6zM12 8v4M6 16v-4h12v4",
    screens: [
      entry("settings/interfaces", "Interfaces", "w", interfaces),
      entry("settings/dhcp", "DHCP", "d", dhcp),
      entry("settings/dns", "DNS", "z", dns),
      entry("settings/vpn", "VPN", "v", vpn),
      entry("network", "Status", "n", network),
    ],
  },
  {
    title: "Firewall",
    icon: "M3 5h18v15H3zM3 10h18M3 15h18M12 5v5M8 10v5M16 10v5M12 15v5",
    screens: [
      entry("settings/rules", "Rules", "u", rules),
      entry("reach", "Reach", "x", reach),
      entry("settings/nat", "NAT", "k", nat),
      entry("settings/sets", "Sets", "b", sets),
      entry("settings", "Services", "i", services),
    ],
  },
  {
    title: "Monitor",
    icon: "M2 13h5l3-8 4 14 3-6h5",
    screens: [
      entry("alarms", "Alarms", "a", alarms),
      entry("events", "Events", "e", events),
      entry("troubleshoot", "Troubleshoot", "t", troubleshoot),
      entry("processing", "Session processing", "p", processing),
      entry("reports", "Custom reports", "r", reports),
    ],
  },
  {
    title: "System",
    icon: "M4 4h16v6H4zM4 14h16v6H4zM7 7h1M7 17h1",
    screens: [
      entry("history", "History", "h", history),
      entry("config", "Configuration", "c", config),
      entry("settings/users", "Users", "y", users),
      entry("appliance", "Appliance", "j", appliance),
      entry("failovers", "Failovers", "f", failovers),
      entry("retention", "Retention", "m", retention),
    ],
  },
];

export const SCREENS = SECTIONS.flatMap((it) => it.screens);

/** @param {Screen} screen */
const isPermitted = ({ path }) => may("config-read") || !/^(settings|reach|history|config)/.test(path);

/** @param {string} fragment A screen's path, which an argument may follow. */
export function findScreen(fragment) {
  const [name, argument] = fragment.split("/");
  const screens = SCREENS.filter(isPermitted);
  return { screen: screens.find((it) => it.path === fragment) ?? screens.find((it) => it.path === name) ?? screens[0], argument };
}

/** @param {Screen} shown */
export function drawNavigation(shown) {
  /** @type {(target: Screen, isCurrent: boolean, ...content: unknown[]) => HTMLElement} */
  const link = (target, isCurrent, ...content) => h("a", { href: `#${target.path}`, "aria-current": isCurrent && "page" }, content);
  const picture = (/** @type {string} */ d) => h("svg", { viewBox: "0 0 24 24", "aria-hidden": "true" }, h("path", { d }));
  const sections = SECTIONS.map((it) => ({ ...it, screens: it.screens.filter(isPermitted) })).filter((it) => it.screens.length > 0);
  const siblings = sections.find((it) => it.screens.includes(shown))?.screens ?? [];
  fill(document.querySelector("#sections"), sections.map((it) => link(it.screens[0], it.screens === siblings, picture(it.icon), it.title)));
  fill(document.querySelector("#screens"), siblings.length > 1 && siblings.map((it) => link(it, it === shown, it.title)));
}
