// @ts-check
// A table with a filter, sorting and pages. It has only one page, which it usually gets from the node.

import { button, fill, h, number } from "./dom.js";

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => unknown} value
 * @property {string} [sort] The API's name for the column's order.
 */
/** @typedef {{search: string, skip: number, limit: number, sort?: string, is_reversed?: boolean}} Query */

const PAGE_ROWS = 50;
const FILTER_FROM_ROWS = 10;
const MAX_CELL_LENGTH = 160;
const DESCENDING = ["traffic", "total", "sessions"];

/** @type {Map<string, Query>} By title, so that a table keeps its place when its screen is redrawn. */
const queries = new Map();
addEventListener("hashchange", () => queries.clear());

/** @param {unknown} value */
const shortened = (value) => (typeof value === "string" && value.length > MAX_CELL_LENGTH ? `${value.slice(0, MAX_CELL_LENGTH)}…` : value);

/** @template Row @param {Row[]} all @param {(row: Row) => string} text @param {Query} query Filters and pages rows that the page has. */
export function localPage(all, text, { search, skip, limit }) {
  const words = search.toLowerCase().split(/\s+/).filter(Boolean);
  const found = all.filter((it) => words.every((word) => text(it).toLowerCase().includes(word)));
  return { rows: found.slice(skip, skip + limit), total: found.length };
}

/** @template Row */
export class PagedTable {
  /** @type {Row[]} */
  rows = [];
  /** @type {Map<string, HTMLElement>} */
  elements = new Map();
  #total = 0;
  #isDue = false;
  /** @type {Promise<void> | undefined} */
  #loading;
  #head = h("tr");
  #body = h("tbody");
  #footer = h("div.row.spread.pages");

  /**
   * @param {string} title
   * @param {Column<Row>[]} columns
   * @param {object} options
   * @param {(row: Row) => string} options.key
   * @param {(query: Query) => Promise<{rows: Row[], total: number}>} options.load
   * @param {Partial<Query>} [options.initial]
   * @param {string} [options.empty]
   * @param {(row: Row) => object} [options.attributes]
   */
  constructor(title, columns, options) {
    this.columns = columns;
    this.options = options;
    /** @type {Query} */
    this.query = queries.get(title) ?? { search: "", skip: 0, limit: PAGE_ROWS, ...options.initial };
    queries.set(title, this.query);
    const oninput = () => this.refresh({ search: this.filter.value, skip: 0 });
    /** @type {HTMLInputElement} */
    this.filter = h("input", { type: "search", placeholder: "Filter", "aria-label": `Filter ${title}`, value: this.query.search, oninput });
    /** @type {HTMLElement} */
    this.element = h("div.live", h("div.scroll", h("table", h("thead", this.#head), this.#body)), this.#footer);
  }

  /** @param {Partial<Query>} [change] Loads the page again. One request is open at a time, and the last one follows the last change. */
  refresh(change) {
    Object.assign(this.query, change);
    this.#isDue = true;
    return (this.#loading ??= this.#load(!change).finally(() => (this.#loading = undefined)));
  }

  /** @param {boolean} isPeriodic */
  async #load(isPeriodic) {
    try {
      while (this.#isDue) {
        this.#isDue = false;
        const { rows, total } = await this.options.load({ ...this.query });
        if (rows.length === 0 && this.query.skip > 0) this.refresh({ skip: this.#startOf(total - 1) });
        // Sorted rows must not change places while the user aims at one.
        /** @type {string[] | false} */
        const keys = isPeriodic && Boolean(this.query.sort && this.#body.querySelector(":focus-visible, .tools:hover")) && [...this.elements.keys()];
        this.rows = keys ? keys.flatMap((key, index) => rows.find((it) => this.options.key(it) === key) ?? this.rows[index]) : rows;
        this.#total = total;
        this.draw();
      }
    } catch (error) {
      fill(this.#footer, h("span.bad", { role: "alert" }, `This list is stale: ${/** @type {Error} */ (error).message} `), button("Retry", () => this.refresh(), ".small"));
    }
  }

  /** @param {number} index */
  #startOf(index) {
    return Math.max(0, index - (index % PAGE_ROWS));
  }

  /** @param {Column<Row>} column */
  #heading({ title, sort }) {
    const isCurrent = sort !== undefined && sort === this.query.sort;
    const onclick = () => this.refresh({ sort, is_reversed: sort === this.query.sort && !this.query.is_reversed, skip: 0 });
    const direction = isCurrent && (DESCENDING.includes(sort) === Boolean(this.query.is_reversed) ? "ascending" : "descending");
    return h("th", { "aria-sort": direction }, sort ? h("button.plain", { type: "button", onclick }, title) : title);
  }

  /** Updates the cells in place, so that focus and selected text survive a refresh. */
  #drawRows() {
    const { key, attributes } = this.options;
    const before = this.elements;
    this.elements = new Map();
    for (const row of this.rows) {
      const line = before.get(key(row)) ?? h("tr", { "data-key": key(row), ...attributes?.(row) }, this.columns.map((it) => h("td", { "data-name": it.title })));
      this.columns.forEach((it, index) => fill(line.cells[index], shortened(it.value(row))));
      this.elements.set(key(row), line);
    }
    for (const [name, line] of before) if (!this.elements.has(name)) line.remove();
    [...this.elements.values()].forEach((line, index) => line === this.#body.children[index] || this.#body.insertBefore(line, this.#body.children[index] ?? null));
  }

  draw() {
    const [{ skip, search }, { length }, last] = [this.query, this.rows, this.#startOf(this.#total - 1)];
    this.filter.hidden = this.#total < FILTER_FROM_ROWS && !search && document.activeElement !== this.filter;
    fill(this.#head, length > 0 && this.columns.map((it) => this.#heading(it)));
    this.#drawRows();
    const turns = Object.entries({ First: 0, Previous: Math.max(skip - PAGE_ROWS, 0), Next: Math.min(skip + PAGE_ROWS, last), Last: last });
    const turn = (/** @type {[string, number]} */ [label, to]) => Object.assign(button(label, () => this.refresh({ skip: to }), ".small"), { disabled: to === skip });
    fill(
      this.#footer,
      length === 0 && h("span.faint", search ? "No row matches the filter." : (this.options.empty ?? "None.")),
      last > 0 && [h("span.faint", `${number(skip + 1)} to ${number(skip + length)} of ${number(this.#total)}`), h("span.tools", turns.map(turn))],
    );
  }
}
