// Plain words for wire names. The table is crewlet/common/display_names.py, which the commands use too.

/** @type {Record<string, Record<string, string>>} */
export const WORDS = await (await fetch(new URL("words.json", import.meta.url))).json();

export function word(kind, name) {
  const table = WORDS[kind];
  return Object.hasOwn(table, name) ? table[name] : String(name ?? "").replace(/[_.]+/g, " ");
}

/** `billing__get_customer` becomes `billing: get customer`. */
export function toolName(name) {
  return name.replace("__", ": ").replaceAll("_", " ");
}

/** A request for approval is recorded as the tool's name and its arguments. */
export const callText = (text) => text.replace(/^\w+__\w+/, toolName);

/** The node's note on an answer, with the names that the page has. */
export const noteText = (note) => note.replace(/\w+__\w+/, toolName).replace(/\bthe seat\b/, "the agent");

export function capital(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
