// The keys that move through the rows of the inbox, and the dialog that lists all keys.

import { Dialog, Rows } from "../../components.js";
import { html, useEffect } from "../../lib.js";

const ROW = ".inbox .rows > .row";
/** @type {[string, string][]} */
const KEYS = [
  ["J", "Next row of the inbox"],
  ["K", "Previous row"],
  ["O", "Open the row"],
  ["A", "Accept, approve, merge, answer or retry"],
  ["C", "File an item"],
  ["/", "Search"],
  ["?", "Show these keys"],
];

export function focusRow(row) {
  row?.setAttribute("tabindex", "-1");
  row?.focus();
}

/** A key acts only on the row that has the focus, so never on one that has just moved up. */
function pressed(event) {
  const { key, ctrlKey, metaKey, altKey, repeat, target } = event;
  if (ctrlKey || metaKey || altKey || document.querySelector("dialog[open]")) return;
  if (target.closest?.("input, textarea, select")) return;
  const rows = [...document.querySelectorAll(ROW)];
  const row = target.closest?.(ROW);
  if (key === "j") focusRow(rows[rows.indexOf(row) + 1]);
  else if (key === "k") focusRow(rows[rows.indexOf(row) - 1]);
  else if (key === "o" || (key === "Enter" && row === target)) row?.querySelector("a")?.click();
  else if (key === "a" && !repeat) row?.querySelector(".actions > :not(.ghost, .danger)")?.click();
  else return;
  event.preventDefault();
}

export function useRowKeys() {
  useEffect(() => {
    addEventListener("keydown", pressed);
    return () => removeEventListener("keydown", pressed);
  }, []);
}

export function Keys({ onClose }) {
  const line = ([key, what]) => html`<li class="row"><kbd>${key}</kbd>${what}</li>`;
  return html`<${Dialog} title="Keys" light onClose=${onClose}><${Rows}>${KEYS.map(line)}<//><//>`;
}
