// Small parts that several history pages share.

import { Empty, Link } from "../../components.js";
import { money } from "../../format.js";
import { html, useState } from "../../lib.js";
import { href, route, setQuery } from "../../router.js";
import { Subject } from "./subject.js";

const CLIPPED = 600;

export function pick(query, names) {
  return Object.fromEntries(names.filter((name) => query[name]).map((n) => [n, query[n]]));
}

/** A field of a payload as text. Any publisher may have put any JSON there. */
export function textOf(value) {
  if (value == null) return "";
  return typeof value === "string" ? value : JSON.stringify(value);
}

export function tokensOf(spend) {
  return (Number(spend?.input_tokens) || 0) + (Number(spend?.output_tokens) || 0);
}

/** The cost of a spend or of a row of /usage, or null if nothing was spent. It is marked as a lower
 *  bound if some requests have no price, and as a guess if the price of some is one. */
export function costOf(spend) {
  const unpriced = spend?.unpriced_rounds || spend?.unpriced_requests;
  if (!spend?.cost_usd) return unpriced ? "price unknown" : null;
  const isGuess = Boolean(spend.guessed_rounds || spend.guessed_requests);
  return `${unpriced ? "at least " : ""}${money(spend.cost_usd, isGuess)}`;
}

export function shortId(id) {
  return id.replace(/^turn[-_]/, "").slice(0, 8);
}

export function IdLink({ to, id, short = false }) {
  if (!id) return null;
  return html`<a class="mono" href=${href(to, id)}>${short ? shortId(id) : id}</a>`;
}

export function ConversationLink({ id }) {
  return id ? html`<a href=${href("conversations", id)}>${id}</a>` : null;
}

/** A conversation is `tracker:ENG-7`, and what a turn is charged to is `tracker ENG-7`. */
const SUBJECT = /^(tracker|pages)[: ]([\w-]+)$/;

/** The address of the item or page that a key names, if it names one. */
export function subjectHref(key) {
  const [, domain, id] = SUBJECT.exec(key ?? "") ?? [];
  return id && href(domain === "tracker" ? "work" : "pages", id);
}

/** The fact that names the work item or the page of a turn or conversation. */
export function subjectFact(workItem, conversation) {
  const key = [workItem, conversation].find(subjectHref);
  if (!key) return workItem && workItem !== conversation && ["Item", workItem];
  const [, domain, id] = SUBJECT.exec(key);
  return [domain === "pages" ? "Page" : "Item", html`<${Subject} conversation="${domain}:${id}" />`];
}

/** Text that a person or a model wrote, with its line breaks. Long text opens on request. */
export function Said({ text }) {
  const [open, setOpen] = useState(false);
  const whole = textOf(text);
  const long = whole.length > CLIPPED;
  const shown = long && !open ? `${whole.slice(0, CLIPPED)}…` : whole;
  return html`<p class="said" dir="auto">${shown}</p>
    ${long &&
    html`<button type="button" class="quiet" aria-expanded=${open} onClick=${() => setOpen(!open)}>
      ${open ? "Show less" : "Show all"}
    </button>`}`;
}

/** The address that a vendor gave for a notification. `Link` links only http and https. */
export function SourceLink({ event }) {
  const url = event?.notification?.metadata?.url;
  return typeof url === "string" && url ? html`<${Link} url=${url} />` : null;
}

/** Filters that came with a link and have no control of their own. */
export function Chips({ names }) {
  const chip = ([name, value]) =>
    html`<button
      type="button"
      class="chip"
      aria-label="Remove the filter ${name}: ${value}"
      onClick=${() => setQuery({ [name]: "" })}
    >
      <span>${name}: <b>${value}</b></span> ×
    </button>`;
  return Object.entries(pick(route.use().query, names)).map(chip);
}

/** The empty state of a listing. It claims that nothing exists only if the answer shows that. */
export function NoRows({ plural, page, children }) {
  const { segments, query } = route.use();
  if (page.cursor) {
    return html`<${Empty} title="No ${plural} found so far">Older ones may match.<//>`;
  }
  if (!page.coverage.complete) {
    return html`<${Empty} title="No ${plural} in what could be read">
      The notice above says what is missing.
    <//>`;
  }
  if (!Object.keys(query).length) return html`<${Empty} title="No ${plural} yet">${children}<//>`;
  return html`<${Empty} title="No ${plural} match">
    <a href=${href(...segments)}>Clear the filters</a>
  <//>`;
}

export function NotHere({ noun }) {
  return html`<${Empty} title="The nodes that answered do not have this ${noun}">
    It may be in the part of the record that is missing.
  <//>`;
}

/** A bar that is `share` (0 to 1) of its track long. A number beside it says the same. */
export function Share({ share, tone = "" }) {
  const width = `${Math.min(1, share || 0) * 100}%`;
  return html`<span class="track" aria-hidden="true">
    ${share > 0 && html`<span class="bar ${tone}" style=${{ width }} />`}
  </span>`;
}
