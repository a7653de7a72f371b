// The states of a seat (the codes of `crewlet why`): their names, tones and order.

import { Advice, Badge, Prose, Remedies } from "./components.js";
import { html } from "./lib.js";
import { live } from "./live.js";
import { nameOf } from "./roster.js";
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

/** The notice for a task that was sent to these agents. It names those that take no messages now. */
export function sentNote(sent, handles) {
  const held = handles.map((handle) => live.get()?.seats.get(handle)).filter((seat) => seat?.held);
  const waits = ({ handle, state }) => `It waits for ${nameOf(handle)}: ${causeOf(state)}.`;
  return [`${sent}.`, ...held.map(waits)].join(" ");
}

export function State({ state }) {
  return html`<${Badge} tone=${toneOf(state)}>${labelOf(state)}<//>`;
}

/** What holds a live seat, and the buttons that help. */
export function Hold({ seat: { why, advice, remedies = [] } }) {
  const key = remedies.find(({ verb }) => verb === "secret.set")?.args.name;
  return html`${why && html`<p class="reason-text"><${Prose} text=${why} /></p>`}
    <${Advice} text=${key ? `Check the key \`${key}\`` : advice} remedies=${remedies} />
    <${Remedies} of=${remedies} />`;
}
