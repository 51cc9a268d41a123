// @ts-check
// Runs a packet capture and downloads it as pcapng.

import { button, download, field, h, number, select } from "../dom.js";
import { decode, inputField, interfaceField, toolCard } from "./tool.js";

/** Keeps a busy capture below the API's rate limit. */
const READ_INTERVAL_MS = 100;

/**
 * @param {import("./tool.js").Post} post
 * @param {AbortSignal} signal Stops the capture.
 */
export const captureCard = (post, signal) => toolCard(
  "Capture packets",
  async ({ count, seconds, packets, ...selection }, show) => {
    let reply = await post("/capture", { ...selection, dropped: packets === "dropped", count: Number(count), duration_s: Number(seconds) });
    const { id, node } = reply;
    const parts = [decode(reply.data)];
    const progress = h("span", "Capturing…");
    let stop = false;
    show(h("p", button("Stop", () => (stop = true), ".small"), " ", progress));
    try {
      while (!reply.done) {
        await new Promise((resolve) => setTimeout(resolve, READ_INTERVAL_MS));
        reply = await post("/capture/read", { id, stop: stop || signal.aborted }, node);
        parts.push(decode(reply.data));
        progress.textContent = `Capturing: ${number(reply.packets)} packets`;
      }
    } finally {
      // After a node failure, the packets so far are still useful.
      download(`tandem-${node}.pcapng`, new Blob(parts));
    }
    return h("p", `Saved ${number(reply.packets)} packets; ${number(reply.lost)} lost. Ended by ${reply.ended_by}.`);
  },
  inputField("Filter", "filter", { placeholder: "host 192.0.2.10 and port 443", size: 32 }),
  interfaceField("Interface", "all"),
  field("Packets", select({ name: "packets" }, ["all", "dropped"])),
  inputField("Count", "count", { type: "number", min: 1, max: 1_000_000, value: 1000, required: true }),
  inputField("Seconds", "seconds", { type: "number", min: 1, max: 3600, value: 30, required: true }),
  h("button.primary", "Capture"),
);
