// @ts-check
// A table with a filter, sorting and pages. Only one page is in the document, so its size does not depend on the number of rows.

import { button, fill, h, number } from "./dom.js";

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => unknown} [value] What the filter searches, and by default the cell's text.
 * @property {(row: Row) => unknown} [draw]
 * @property {(row: Row) => string | number} [order] Makes the column sortable. Numbers start with the highest.
 */
/** @typedef {{filter: string, page: number, sortBy?: string, isReversed?: boolean}} State */

const PAGE_ROWS = 50;
const FILTER_FROM_ROWS = 10;
const MAX_CELL_LENGTH = 160;

/** @type {Map<string, State>} By title, so that a table keeps its place when its screen is redrawn. */
const states = new Map();
addEventListener("hashchange", () => states.clear());

/** @param {unknown} value */
const shortened = (value) => (typeof value === "string" && value.length > MAX_CELL_LENGTH ? `${value.slice(0, MAX_CELL_LENGTH)}…` : value);

/** @template Row */
export class PagedTable {
  /** @type {Row[]} */
  #rows = [];
  /** @type {string[] | undefined} The searchable text of each row. */
  #texts;
  /** @type {Map<string, HTMLElement>} */
  #elements = new Map();
  #head = h("tr");
  #body = h("tbody");
  #footer = h("div.row.spread.pages");

  /**
   * @param {string} title
   * @param {Column<Row>[]} columns
   * @param {object} options
   * @param {(row: Row) => string} options.key
   * @param {string} [options.sortBy]
   * @param {string} [options.empty]
   * @param {(row: Row) => string} [options.group] A heading for consecutive rows.
   * @param {(row: Row) => object} [options.attributes]
   */
  constructor(title, columns, options) {
    this.columns = columns;
    this.options = options;
    /** @type {State} */
    this.state = states.get(title) ?? { filter: "", page: 0, sortBy: options.sortBy };
    states.set(title, this.state);
    const oninput = () => this.#change({ filter: this.filter.value, page: 0 });
    /** @type {HTMLInputElement} */
    this.filter = h("input", { type: "search", placeholder: "Filter", "aria-label": `Filter ${title}`, value: this.state.filter, oninput });
    /** @type {HTMLElement} */
    this.element = h("div", h("div.scroll", h("table", h("thead", this.#head), this.#body)), this.#footer);
  }

  /** @param {Row[]} rows */
  show(rows) {
    // Rows must not change places while the user aims at one.
    const isInUse = this.#body.querySelector(":focus-visible, .tools:hover");
    const places = new Map(isInUse && this.state.sortBy ? this.#rows.map((it, index) => [this.options.key(it), index]) : []);
    this.#rows = rows;
    this.#sort(places.size > 0 ? (it) => -(places.get(this.options.key(it)) ?? places.size) : undefined);
    this.filter.hidden = rows.length < FILTER_FROM_ROWS && !this.state.filter;
    this.#draw();
  }

  /** @param {string} key Turns to the page of that row, and returns its element. */
  reveal(key) {
    const index = this.#matching().findIndex((it) => this.options.key(it) === key);
    if (index >= 0) this.#change({ page: Math.floor(index / PAGE_ROWS) });
    return this.#elements.get(key);
  }

  /** @param {Partial<State>} change */
  #change(change) {
    Object.assign(this.state, change);
    if (change.sortBy) this.#sort();
    this.#draw();
  }

  /** @param {(row: Row) => number} [fixed] Replaces the selected order. */
  #sort(fixed) {
    this.#texts = undefined;
    const order = fixed ?? this.columns.find((it) => it.title === this.state.sortBy)?.order;
    if (!order) return;
    const ranked = this.#rows.map((row) => ({ row, rank: order(row) }));
    this.isDescending = fixed ? this.isDescending : (typeof ranked[0]?.rank === "number") !== Boolean(this.state.isReversed);
    const sign = fixed || this.isDescending ? -1 : 1;
    this.#rows = ranked.sort((one, other) => sign * (Number(one.rank > other.rank) - Number(one.rank < other.rank))).map((it) => it.row);
  }

  #matching() {
    const words = this.state.filter.toLowerCase().split(/\s+/).filter(Boolean);
    if (words.length === 0) return this.#rows;
    const texts = (this.#texts ??= this.#rows.map((row) => this.columns.map((it) => it.value?.(row)).join(" ").toLowerCase()));
    return this.#rows.filter((_, index) => words.every((word) => texts[index].includes(word)));
  }

  /** @param {Column<Row>} column */
  #heading({ title, order }) {
    const onclick = () => this.#change({ sortBy: title, isReversed: title === this.state.sortBy && !this.state.isReversed, page: 0 });
    const direction = title === this.state.sortBy && (this.isDescending ? "descending" : "ascending");
    return h("th", { "aria-sort": direction }, order ? h("button.plain", { type: "button", onclick }, title) : title);
  }

  /** @param {Row[]} rows Updates the cells in place, so that focus and selected text survive a refresh. */
  #drawRows(rows) {
    const { key, group, attributes } = this.options;
    const before = this.#elements;
    this.#elements = new Map();
    for (const row of rows) {
      const heading = group?.(row);
      if (heading && !this.#elements.has(heading)) this.#elements.set(heading, before.get(heading) ?? h("tr.group", h("th", { colspan: this.columns.length }, heading)));
      const line = before.get(key(row)) ?? h("tr", { "data-key": key(row), ...attributes?.(row) }, this.columns.map((it) => h("td", { "data-name": it.title })));
      this.columns.forEach((it, index) => fill(line.cells[index], it.draw ? it.draw(row) : shortened(it.value?.(row))));
      this.#elements.set(key(row), line);
    }
    for (const [name, line] of before) if (!this.#elements.has(name)) line.remove();
    [...this.#elements.values()].forEach((line, index) => line === this.#body.children[index] || this.#body.insertBefore(line, this.#body.children[index] ?? null));
  }

  #draw() {
    const found = this.#matching();
    const last = Math.max(0, Math.ceil(found.length / PAGE_ROWS) - 1);
    const page = Math.min(this.state.page, last);
    const rows = found.slice(page * PAGE_ROWS, (page + 1) * PAGE_ROWS);
    fill(this.#head, rows.length > 0 && this.columns.map((it) => this.#heading(it)));
    this.#drawRows(rows);
    const turns = Object.entries({ First: 0, Previous: Math.max(page - 1, 0), Next: Math.min(page + 1, last), Last: last });
    const turn = (/** @type {[string, number]} */ [label, to]) => Object.assign(button(label, () => this.#change({ page: to }), ".small"), { disabled: to === page });
    fill(
      this.#footer,
      rows.length === 0 && h("span.faint", this.#rows.length > 0 ? "No row matches the filter." : (this.options.empty ?? "None.")),
      last > 0 && [h("span.faint", `${number(page * PAGE_ROWS + 1)} to ${number(page * PAGE_ROWS + rows.length)} of ${number(found.length)}`), h("span.tools", turns.map(turn))],
    );
  }
}
