// The states of a seat (the codes of `crewlet why`): their names, tones and order.

import { Badge } from "./components.js";
import { html } from "./lib.js";
import { WORDS, word } from "./words.js";

const ORDER = Object.keys(WORDS.state);
const TONES = {
  bad: "stuck unplaceable no_owner silent unconfirmed setup no_handler provider",
  info: "slot working",
  "": "idle unknown",
};

export const labelOf = (state) => word("state", state);
export const causeOf = (state) => word("cause", state);
export const byUrgency = (a, b) => ORDER.indexOf(a) - ORDER.indexOf(b);

export function toneOf(state) {
  return Object.keys(TONES).find((tone) => TONES[tone].split(" ").includes(state)) ?? "warn";
}

export function State({ state }) {
  return html`<${Badge} tone=${toneOf(state)}>${labelOf(state)}<//>`;
}
