// The words, marks and links that the board, the inbox and an item share.

import { Badge } from "../../components.js";
import { html } from "../../lib.js";
import { href } from "../../router.js";
import { capital } from "../../words.js";

export const STATES = new Map([
  ["todo", "To do"],
  ["doing", "Doing"],
  ["review", "Review"],
  ["done", "Done"],
  ["dropped", "Dropped"],
]);
const PRIORITIES = ["urgent", "high", "normal", "low"];

const MARKS = new Map([
  ["doing", "M8 4.5a3.5 3.5 0 0 1 0 7z"],
  ["review", "M8 4.5A3.5 3.5 0 1 1 4.5 8H8z"],
  ["done", "m5.3 8.2 1.9 1.9 3.5-4"],
  ["dropped", "m5.8 5.8 4.4 4.4m0-4.4-4.4 4.4"],
]);
const DAY = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });
const YEAR = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium" });

export function isOpen(state) {
  return state !== "done" && state !== "dropped";
}

export function itemPath(key) {
  return `/work/${encodeURIComponent(key)}`;
}

/** A ring that fills as the item advances. */
export function StateMark({ state }) {
  return html`<svg class="mark state-${STATES.has(state) ? state : "todo"}" viewBox="0 0 16 16"
    aria-hidden="true"><circle cx="8" cy="8" r="6" /><path d=${MARKS.get(state)} /></svg>`;
}

export function PriorityMark({ priority }) {
  const lit = PRIORITIES.length - PRIORITIES.indexOf(priority);
  const bar = (n) =>
    html`<rect x=${n * 4.5 - 2.5} y=${11 - n * 3} width="3" height=${n * 3 + 3} rx="1"
      opacity=${n > lit ? 0.3 : 1} />`;
  const urgent = html`<rect x="1.5" y="1.5" width="13" height="13" rx="3" />
    <path d="M8 4.6v4M8 11.3v.1" />`;
  return html`<svg class="mark priority ${priority === "urgent" ? "urgent" : ""}"
    viewBox="0 0 16 16" aria-hidden="true">
    ${priority === "urgent" ? urgent : [1, 2, 3].map(bar)}
  </svg>`;
}

export const STATE_OPTIONS = [...STATES].map(([value, text]) => ({
  value,
  text,
  icon: html`<${StateMark} state=${value} />`,
}));

export const PRIORITY_OPTIONS = PRIORITIES.map((value) => ({
  value,
  text: capital(value),
  icon: html`<${PriorityMark} priority=${value} />`,
}));

export function State({ state }) {
  return html`<span class="marked">
    <${StateMark} state=${state} />${STATES.get(state) ?? state}
  </span>`;
}

export function Priority({ priority }) {
  return html`<span class="marked">
    <${PriorityMark} priority=${priority} />${capital(priority)}
  </span>`;
}

export function dayText(day) {
  const date = new Date(`${day}T12:00`);
  if (Number.isNaN(date.getTime())) return day;
  return (date.getFullYear() === new Date().getFullYear() ? DAY : YEAR).format(date);
}

export function Due({ item: { due, state } }) {
  const late = isOpen(state) && new Date(`${due}T23:59:59`) < new Date();
  return html`<${Badge} tone=${late ? "bad" : ""}>${late ? "Was due" : "Due"} ${dayText(due)}<//>`;
}

export function ItemLink({ to }) {
  return html`<a class="key" href=${href("work", to)}>${to}</a>`;
}

export function commas(parts) {
  return parts.flatMap((part, index) => (index ? [", ", part] : [part]));
}

/** Whether a row of an item's branches has changes that its base lacks. */
export const isUnmerged = (work) => work.file_count > 0 && work.check?.verdict !== "merged";
