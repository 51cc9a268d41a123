// @ts-check
// Compares and divides IP prefixes.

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

/** @type {(prefix: string, address: string) => boolean} */
export const contains = (prefix, address) => Boolean(bits(address)?.startsWith(bits(prefix) ?? "none"));

/**
 * @param {string} text An IPv4 address, with or without a prefix length.
 * @param {number} defaultLength
 */
export function parseSubnet(text, defaultLength) {
  const [, address, digits] = text.match(/^(\d+\.\d+\.\d+\.\d+)(?:\s*\/\s*(\d+))?$/) ?? [];
  const [octets, length] = [address?.split(".").map(Number), Number(digits ?? defaultLength)];
  if (!octets || octets.some((it) => it > 255) || length < 1 || length > 32) throw new Error(`"${text}" is not an IPv4 address and prefix length, such as 192.0.2.1/24.`);
  const [value, size] = [octets.reduce((sum, it) => sum * 256 + it), 2 ** (32 - length)];
  const offset = value % size;
  const at = (/** @type {number} */ index) => [24, 16, 8, 0].map((shift) => ((value - offset + index) >>> shift) & 255).join(".");
  return { address, length, size, offset, at };
}
