// @ts-check
// Numbers firewall rules so that they take a wanted position.

import { entryLines } from "./form.js";

/** @import { Data, Entry } from "./tree.js" */

const [FIRST_NUMBER, STEP, MAX_NUMBER] = [1000, 10, 999_999];

/** @param {Entry} authority */
export const orderedRules = (authority) => authority.all("firewall rule").sort((one, other) => Number(one.keys[0]) - Number(other.keys[0]));

/**
 * Inserts a free number. Without a gap, it shifts the shorter run of neighbours, because a renumbered rule loses its hits.
 * @param {number[]} numbers In ascending order.
 * @param {number} index
 */
export function insertNumber(numbers, index) {
  if (numbers.length === 0) return [FIRST_NUMBER];
  const [low, high] = [numbers[index - 1] ?? 0, numbers[index] ?? MAX_NUMBER + 1];
  const [before, after] = [numbers.slice(0, index), numbers.slice(index)];
  const half = Math.floor((high - low) / 2);
  if (half > 0) return [...before, index === 0 ? high - Math.min(STEP, half) : low + Math.min(STEP, half), ...after];
  const down = before.map((it, place) => Math.min(it, low - index + place));
  const up = after.map((it, place) => Math.max(it, high + 1 + place));
  const downCost = down[0] >= 1 ? down.filter((it, place) => it !== before[place]).length : Infinity;
  const upCost = up[up.length - 1] <= MAX_NUMBER ? up.filter((it, place) => it !== after[place]).length : Infinity;
  return downCost < upCost ? [...down, low, ...after] : [...before, high, ...up];
}

/**
 * @param {Entry} authority
 * @param {Data[]} added The rules to insert.
 * @param {number} position The number of rules that stay before them.
 * @param {Entry} [removed] The rule that they replace.
 * @returns {{edits: string[], number: number}} With the number of the first inserted rule.
 */
export function placeRules(authority, added, position, removed) {
  const others = orderedRules(authority).filter((it) => it.name !== removed?.name);
  const index = Math.min(position, others.length);
  let numbers = others.map((it) => Number(it.name));
  added.forEach((_, offset) => (numbers = insertNumber(numbers, index + offset)));
  const own = numbers.splice(index, added.length);
  const shifted = others.map((rule, place) => ({ rule, number: numbers[place] })).filter((it) => it.number !== Number(it.rule.name));
  const firewall = authority.child("firewall", []);
  const path = (/** @type {number} */ number) => firewall.child("rule", [String(number)]).path;
  const move = (/** @type {number} */ from, /** @type {number} */ to) => (from === to ? [] : [`move ${path(from)} to ${to}`]);
  // A moved rule keeps its comments. Each move needs a free number, so the replaced rule waits at one.
  const moves = shifted.map(({ rule, number }) => [Number(rule.name), number]);
  const shifts = [...moves.filter(([from, to]) => to < from), ...moves.filter(([from, to]) => to > from).reverse()].flatMap(([from, to]) => move(from, to));
  const written = added.flatMap((data, place) => entryLines(firewall, "rule", { ...data, number: own[place] }));
  if (!removed) return { edits: [...shifts, ...written], number: own[0] };
  const used = new Set([...others.map((it) => Number(it.name)), ...numbers]);
  let spare = own[0];
  while (used.has(spare)) spare = (spare % MAX_NUMBER) + 1;
  return { edits: [...move(Number(removed.name), spare), ...shifts, ...move(spare, own[0]), `delete ${path(own[0])}`, ...written], number: own[0] };
}
