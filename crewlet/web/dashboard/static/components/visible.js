// Names the invisible characters of code. With them, code can read otherwise than it runs.

import { html } from "../lib.js";

const INVISIBLE = /((?!\t)[\p{Cc}\p{Cf}\p{Zl}\p{Zp}])/u;

export function visible(text) {
  const code = (one) => one.codePointAt(0).toString(16).toUpperCase().padStart(4, "0");
  const name = (one) => html`<i>${one === "\r" ? "CR" : `U+${code(one)}`}</i>`;
  return text.split(INVISIBLE).map((part, index) => (index % 2 ? name(part) : part));
}
