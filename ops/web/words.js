// A word as the configuration's grammar has it.

export const quote = (word) => (/^[\w./:@*-]+$/.test(word) ? word : JSON.stringify(word));

/** What people type as a title, as a name. Other letters are refused: without them two titles could be one name. */
export function named(title) {
  if (/(?![a-z])\p{L}/iu.test(title)) throw new Error(`"${title}" cannot be a name: use letters a to z and digits`);
  return title.trim().replace(/[^\w-]+/g, "_").slice(0, 63);
}
