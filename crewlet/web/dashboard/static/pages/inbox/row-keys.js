// The keys that move through the rows of the inbox, and the dialog that lists all keys.

import { Dialog, Rows } from "../../components.js";
import { html, useEffect, useLayoutEffect } from "../../lib.js";

const ROW = ".inbox .rows > .row";
/** @type {[string, string][]} */
const KEYS = [
  ["J", "Next row of the inbox"],
  ["K", "Previous row"],
  ["O", "Open the row"],
  ["A", "Accept, approve, merge, answer or retry"],
  ["S", "Send back or refuse"],
  ["D", "Show or hide the diff"],
  ["X", "Select a merge"],
  ["*", "Select all merges, or none"],
  ["M", "Merge the selected"],
  ["C", "File an item"],
  ["/", "Search"],
  ["?", "Show these keys"],
];

/** The rows before and after the one that last had the focus, the nearest first. */
let around = { before: [], after: [] };

export function focusRow(row) {
  row?.setAttribute("tabindex", "-1");
  row?.focus({ preventScroll: true });
  row?.scrollIntoView({ block: row.offsetHeight > innerHeight / 2 ? "start" : "nearest" });
}

/** When rows above it are settled, Preact may move a row's element. The browser then takes its
 *  focus away, and makes its open dialog an ordinary element. */
export function useKeptFocus() {
  const had = /** @type {HTMLElement} */ (document.activeElement);
  useLayoutEffect(() => {
    if (!had?.isConnected || document.activeElement !== document.body) return;
    const dialog = had.closest("dialog");
    dialog?.removeAttribute("open");
    dialog?.showModal();
    had.focus({ preventScroll: true });
  });
}

function focused({ target }) {
  const rows = [...document.querySelectorAll(ROW)];
  const index = rows.indexOf(target.closest?.(ROW));
  if (index >= 0) around = { before: rows.slice(0, index).reverse(), after: rows.slice(index + 1) };
}

/** A settled row takes the focus with it. The next step then goes on from where it stood. */
function step(row, by) {
  const rows = [...document.querySelectorAll(ROW)];
  if (row) return rows[rows.indexOf(row) + by];
  const isThere = (one) => one.isConnected;
  const previous = around.before.find(isThere);
  return by < 0 ? previous : around.after.find(isThere) ?? rows[rows.indexOf(previous) + 1];
}

/** After the last row that a group shows come those that it hides. */
function next(row) {
  const more = !row?.nextElementSibling && row?.closest("section").querySelector(".show-more");
  if (!more) return focusRow(step(row, 1));
  more.click();
  return requestAnimationFrame(() => focusRow(step(row, 1)));
}

/** A key acts only on the row that has the focus, so never on one that has just moved up. */
function pressed(event) {
  const { key, ctrlKey, metaKey, altKey, repeat, target } = event;
  if (ctrlKey || metaKey || altKey || document.querySelector("dialog[open]")) return;
  if (target.closest?.("input:not([type=checkbox]), textarea, select")) return;
  const row = target.closest?.(ROW);
  const click = (within, selector) => repeat || within?.querySelector(selector)?.click();
  if (key === "j") next(row);
  else if (key === "k") focusRow(step(row, -1));
  else if (key === "o" || (key === "Enter" && row === target)) click(row, "a");
  else if (key === "a") click(row, ".actions > :not(.ghost, .danger)");
  else if (["s", "d", "x"].includes(key)) click(row, `[data-key="${key}"]`);
  else if (["m", "*"].includes(key)) click(document, `.selection [data-key="${key}"]`);
  else return;
  event.preventDefault();
}

export function useRowKeys() {
  useEffect(() => {
    addEventListener("keydown", pressed);
    addEventListener("focusin", focused);
    return () => {
      removeEventListener("keydown", pressed);
      removeEventListener("focusin", focused);
      around = { before: [], after: [] };
    };
  }, []);
}

export function Keys({ onClose }) {
  const line = ([key, what]) => html`<li class="row"><kbd>${key}</kbd>${what}</li>`;
  return html`<${Dialog} title="Keys" light onClose=${onClose}><${Rows}>${KEYS.map(line)}<//><//>`;
}
