// A sentence of the node, with the names and the time zone that the rest of the page has.

import { Prose, Time } from "../../components.js";
import { html } from "../../lib.js";
import { roster } from "../../roster.js";

const INSTANT = /(\d{4}-\d\d-\d\d \d\d:\d\d) UTC/;
// The first two alternatives skip code and a word behind an article, as in "the review".
const WORD = /`[^`]*`|\b(?:an?|the|its) [\w-]+|(?<![\w/.@:-])[a-z][\w-]*(?![\w/@-]|\.\w)/g;

export function withNames(text) {
  return text.replace(WORD, (word) => roster.get().get(word)?.name ?? word);
}

export function Sentence({ text }) {
  roster.use();
  const part = (one, index) =>
    index % 2 ? html`<${Time} at="${one.replace(" ", "T")}Z" short />` : html`<${Prose} text=${withNames(one)} />`;
  return String(text ?? "").split(INSTANT).map(part);
}
