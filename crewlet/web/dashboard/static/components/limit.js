// The limit of a text field. It is `{most, unit}`, and the unit is "characters" or "bytes".

import { number } from "../format.js";
import { html } from "../lib.js";

/** The longest text of an item. With it, any other text also fits into one request. */
const TEXT_BYTES = 48 * 1024;
const SHOWN_FROM = 0.8;

export const limitOf = (characters, bytes) =>
  characters ? { most: characters, unit: "characters" } : { most: bytes ?? TEXT_BYTES, unit: "bytes" };

const sizeOf = (text, unit) => (unit === "bytes" ? new TextEncoder().encode(text) : [...text]).length;

/** Why the text cannot be sent, or false. */
export function excessOf(text, { most = Infinity, unit = "characters" }) {
  const size = sizeOf(text, unit);
  return size > most && `This has ${number(size)} ${unit}. Write at most ${number(Number(most))}.`;
}

/** States the limit while a text that comes near it is typed. */
export function LimitNote({ text, limit: { most, unit } }) {
  const size = sizeOf(text, unit);
  return size >= SHOWN_FROM * most &&
    html`<p class="field-note ${size > most ? "bad" : ""}">
      ${number(size)} of at most ${number(most)} ${unit}
    </p>`;
}
