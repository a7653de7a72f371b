// The keys that move through the rows of the inbox, and the dialog that lists all keys.
//
// A row's `data-subject` names what it is about, and `data-version` what it shows of that. The
// person chooses a subject, so the choice lasts when its row is replaced. But a key acts only on
// the version that they chose.

import { Dialog, Rows, notify } from "../../components.js";
import { isCommand } from "../../keys.js";
import { html, useLayoutEffect } from "../../lib.js";
import { SEEN_MS } from "../../steady.js";

const ROW = ".inbox .rows > .row";
const ACCEPT = ".actions > :is(button, .button):not(.ghost, .danger, [data-key=s])";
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

/** `{subject, version, before, after}`, with the subjects around its row, the nearest first. */
let chosen = null;

/** For each subject: its latest `version`, and the time `until` which that is too new to act on. */
const versions = new Map();

const allRows = () => /** @type {HTMLElement[]} */ ([...document.querySelectorAll(ROW)]);
const subjectOf = (row) => row.dataset.subject ?? row;
const rowOf = (subject) => allRows().find((row) => subjectOf(row) === subject);

function choose(row) {
  const subjects = allRows().map(subjectOf);
  const index = subjects.indexOf(subjectOf(row));
  const [before, after] = [subjects.slice(0, index).reverse(), subjects.slice(index + 1)];
  chosen = { subject: subjectOf(row), version: row.dataset.version, before, after };
}

export function focusRow(row) {
  if (!row) return;
  row.tabIndex = -1;
  row.focus({ preventScroll: true });
  row.scrollIntoView({ block: row.offsetHeight > innerHeight / 2 ? "start" : "nearest" });
}

/** Note the new versions, and give the focus back to the chosen row if an update has taken it. */
function updated() {
  for (const { dataset: { subject, version } } of allRows()) {
    const last = versions.get(subject);
    if (!version || last?.version === version) continue;
    versions.set(subject, { version, until: last ? performance.now() + SEEN_MS : 0 });
  }
  const row = chosen && document.activeElement === document.body && rowOf(chosen.subject);
  if (!row) return;
  row.tabIndex = -1;
  row.focus({ preventScroll: true });
}

function focused({ target }) {
  const row = target.closest?.(ROW);
  if (row && subjectOf(row) !== chosen?.subject) choose(row);
}

function pointed({ target }) {
  const row = target.closest?.(ROW);
  if (row) choose(row);
  else if (!target.closest?.("dialog")) chosen = chosen && { ...chosen, subject: null };
}

/** A settled row takes the focus with it. The next step then goes on from where it stood. */
function step(row, by) {
  const rows = allRows();
  const from = row ?? (chosen && rowOf(chosen.subject));
  if (from) return rows[rows.indexOf(from) + by] ?? from;
  const nearest = (subjects = []) => subjects.map(rowOf).find(Boolean);
  const previous = nearest(chosen?.before);
  if (by < 0) return previous ?? rows[0];
  // A row that has come into the gap is not skipped.
  const following = [nearest(chosen?.after), rows[rows.indexOf(previous) + 1]];
  return rows.find((one) => following.includes(one));
}

/** After the last row that a group shows come those that it hides. */
function next(row) {
  const more = !row?.nextElementSibling && row?.closest("section").querySelector(".show-more");
  if (!more) return focusRow(step(row, 1));
  more.click();
  return requestAnimationFrame(() => focusRow(step(row, 1)));
}

/** Whether the row shows what the person chose. If not, they are told, and may then act on it. */
function isAsChosen(row) {
  const { subject, version } = row.dataset;
  const isNew = versions.get(subject)?.until > performance.now();
  if (version === chosen?.version && !isNew) return true;
  notify("Nothing was done: this row has changed since you chose it. Read it, and press the key again.", "warn");
  choose(row);
  versions.set(subject, { version, until: performance.now() + SEEN_MS });
  return false;
}

/** A key acts only on the row that has the focus, so never on one that has just moved up. */
function pressed(event) {
  const { key, repeat, target } = event;
  if (!isCommand(event)) return;
  const row = target.closest?.(ROW);
  const click = (within, selector) => repeat || within?.querySelector(selector)?.click();
  const decide = (selector) => row && !repeat && isAsChosen(row) && click(row, selector);
  if (key === "j") next(row);
  else if (key === "k") focusRow(step(row, -1));
  else if (key === "o" || (key === "Enter" && row === target)) click(row, "a");
  else if (key === "a") decide(ACCEPT);
  else if (key === "x") decide('[data-key="x"]');
  else if (["s", "d"].includes(key)) click(row, `[data-key="${key}"]`);
  else if (["m", "*"].includes(key)) click(document, `.selection [data-key="${key}"]`);
  else return;
  event.preventDefault();
}

export function useRowKeys() {
  useLayoutEffect(() => {
    const ended = new AbortController();
    const listeners = { keydown: pressed, focusin: focused, pointerdown: pointed };
    for (const [type, listener] of Object.entries(listeners)) addEventListener(type, listener, ended);
    const observer = new MutationObserver(updated);
    const watched = { subtree: true, childList: true, attributeFilter: ["data-version"] };
    observer.observe(document.querySelector("main"), watched);
    updated();
    return () => {
      ended.abort();
      observer.disconnect();
      versions.clear();
      chosen = null;
    };
  }, []);
}

export function Keys({ onClose }) {
  const line = ([key, what]) => html`<li class="row"><kbd>${key}</kbd>${what}</li>`;
  return html`<${Dialog} title="Keys" light onClose=${onClose}><${Rows}>${KEYS.map(line)}<//><//>`;
}
