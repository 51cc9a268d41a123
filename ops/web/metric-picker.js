// @ts-check
// Selects several metrics from a filtered list.

import { field, h } from "./dom.js";

/** @param {{id: string, help: string}[]} metrics */
export function metricPicker(metrics) {
  const options = metrics.map(({ id, help }) => {
    const box = h("input", { type: "checkbox" });
    return { id, box, label: h("label", { title: help }, box, " ", id) };
  });
  const list = h("div.bounded");
  const draw = () => {
    const wanted = filter.value.trim().toLowerCase();
    list.replaceChildren(...options.filter((it) => it.box.checked || it.id.includes(wanted)).map((it) => it.label));
  };
  const filter = h("input", { type: "search", oninput: draw });
  draw();
  const chosen = () => {
    const ids = options.filter((it) => it.box.checked).map((it) => it.id);
    if (ids.length === 0) throw new Error("Select at least one metric.");
    return ids;
  };
  return { element: h("fieldset.picker", h("legend", "Metrics"), field("Filter", filter), list), chosen };
}
