// Text, links and times. Data is always rendered as text nodes, never as markup.

import { duration } from "../format.js";
import { html, store } from "../lib.js";
import { nameOf, roster } from "../roster.js";
import { href } from "../router.js";

const JSON_SHOWN = 200_000;

const now = store(Date.now());
setInterval(() => document.hidden || now.set(Date.now()), 1000);

/** `tone` is good, info, warn, bad or absent. The text must say what the colour says. */
export function Badge({ tone = "", children }) {
  return html`<span class="badge ${tone}">${children}</span>`;
}

export function SeatLink({ handle }) {
  roster.use();
  return handle ? html`<a href=${href("seats", handle)}><bdi>${nameOf(handle)}</bdi></a>` : null;
}

/** A URL from data: a link if it is http or https, otherwise text. */
export function Link({ url, children = null }) {
  const text = children ?? url;
  if (typeof url !== "string" || !/^https?:\/\//i.test(url)) return html`<span>${text}</span>`;
  return html`<a href=${url} target="_blank" rel="noopener noreferrer">${text}</a>`;
}

/** A message of the node, in which commands stand between backticks. */
export function Prose({ text }) {
  const parts = String(text ?? "").split(/`([^`]+)`/);
  return html`<span class="prose">
    ${parts.map((part, index) => (index % 2 ? html`<code>${part}</code>` : part))}
  </span>`;
}

/** The text, with the words of a search marked. */
export function marked(text, query) {
  const words = query.match(/[\p{L}\p{N}]{2,}/gu);
  if (!words) return text;
  const parts = text.split(new RegExp(`(${words.join("|")})`, "iu"));
  return parts.map((part, index) => (index % 2 ? html`<mark>${part}</mark>` : part));
}

function Ago({ date }) {
  now.use();
  const seconds = (Date.now() - date) / 1000;
  if (Math.abs(seconds) < 2) return "now";
  const span = duration(Math.round(Math.abs(seconds)));
  return seconds > 0 ? `${span} ago` : `in ${span}`;
}

const CLOCK = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const MINUTE = new Intl.DateTimeFormat("en-GB", { timeStyle: "short" });
const DAY = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });

/** An instant in the browser's zone, with its day unless that is today; `ago`: its distance.
 *  `short` leaves the seconds out, and `short="clock"` the day too. */
export function Time({ at, ago = false, short = null }) {
  if (!at) return html`<span class="muted">–</span>`;
  const date = new Date(at);
  if (Number.isNaN(date.getTime())) return html`<span>${at}</span>`;
  const today = date.toDateString() === new Date().toDateString();
  const time = (short ? MINUTE : CLOCK).format(date);
  const clock = today || short === "clock" ? time : `${DAY.format(date)} ${time}`;
  const iso = date.toISOString();
  return html`<time datetime=${iso} title=${iso}>
    ${ago ? html`<${Ago} date=${date} />` : clock}
  </time>`;
}

/** `items` is a list of [name, value]. Those without a value are left out. */
export function Facts({ items }) {
  const known = items.filter((item) => item && item[1] != null && item[1] !== "");
  return html`<dl class="facts">
    ${known.map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}
  </dl>`;
}

/** A value as indented JSON, or a string as it is. */
export function Json({ value }) {
  const text = typeof value === "string" ? value : (JSON.stringify(value, null, 2) ?? "");
  const more = text.length - JSON_SHOWN;
  const shown = more > 0 ? `${text.slice(0, JSON_SHOWN)}\n… and ${more} more characters` : text;
  return html`<pre class="json" tabindex="0">${shown}</pre>`;
}
