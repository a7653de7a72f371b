// A unified diff, with its added and removed lines marked.

import { counted } from "../format.js";
import { html, useState } from "../lib.js";
import { Empty } from "./layout.js";

const LINES = 2000;
const TAGS = { "+": "ins", "-": "del" };

/** `text` may begin with the two lines that name the files; they are left out. */
export function Diff({ text }) {
  const [shown, setShown] = useState(LINES);
  const lines = text.replace(/^--- .*\n\+\+\+ .*\n/, "").split("\n").filter(Boolean);
  if (!lines.length) return html`<${Empty}>The text is the same.<//>`;
  const count = (sign) => counted(lines.filter((line) => line[0] === sign).length, "line");
  const line = (one) =>
    html`<${TAGS[one[0]] ?? "span"} class=${one[0] === "@" ? "hunk" : null}>${one}<//>`;
  return html`<p class="muted small">${count("+")} added, ${count("-")} removed</p>
    <div class="diff">${lines.slice(0, shown).map(line)}</div>
    ${lines.length > shown &&
    html`<button type="button" onClick=${() => setShown(shown + LINES)}>Show more</button>`}`;
}
