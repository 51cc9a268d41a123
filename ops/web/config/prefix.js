// @ts-check
// Compares IP prefixes.

/**
 * @param {string} text An address or a prefix.
 * @returns {string | undefined} The family's digit and then the prefix in binary, so that a prefix starts with each one that contains it.
 */
export function bits(text) {
  const [address, length = "128"] = text.split("/");
  const isV6 = address.includes(":");
  const [head, tail = []] = isV6 ? address.split("::").map((it) => it.split(":").filter(Boolean)) : [address.split(".")];
  const gap = address.includes("::") ? Math.max(8 - head.length - tail.length, 0) : 0;
  const numbers = [...head, ...Array(gap).fill("0"), ...tail].map((it) => parseInt(it, isV6 ? 16 : 10));
  if (numbers.length !== (isV6 ? 8 : 4) || numbers.some(Number.isNaN)) return undefined;
  const binary = numbers.map((it) => it.toString(2).padStart(isV6 ? 16 : 8, "0")).join("");
  return (isV6 ? "6" : "4") + binary.slice(0, Number(length));
}
