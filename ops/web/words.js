// A word as the configuration's grammar has it.

export const quote = (word) => (/^[\w./:@*-]+$/.test(word) ? word : JSON.stringify(word));

/** What people type as a title, as a name. */
export const named = (title) => title.trim().replace(/[^\w-]+/g, "_").slice(0, 63);
