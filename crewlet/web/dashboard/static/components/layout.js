// The parts of a page: heading, cards, tabs, coverage, and the empty, loading and error states.

import { isFleet } from "../domains.js";
import { capped, counted } from "../format.js";
import { waiting } from "../inbox.js";
import { html, useEffect } from "../lib.js";
import { href, route } from "../router.js";
import { Icon } from "./icons.js";
import { Prose } from "./text.js";

/** A banner that names the nodes which did not answer. If all did, only a fleet has a quiet line. */
export function Coverage({ coverage }) {
  const hasOthers = isFleet.use();
  if (!coverage) return null;
  const nodes = coverage.nodes ?? [];
  const missing = nodes.filter((node) => !node.answered || node.error);
  const answered = nodes.filter((node) => node.answered).map((node) => node.id);
  const count = `${answered.length} of ${counted(nodes.length, "node")} answered`;
  if (coverage.complete && !missing.length) {
    if (!hasOthers) return null;
    const names = answered.length <= 4 ? `: ${answered.join(", ")}` : "";
    return html`<p class="coverage" title=${answered.join(", ")}>${count}${names}</p>`;
  }
  return html`<div class="coverage partial banner warn" role="status">
    <strong>This page may be incomplete: ${count}.</strong>
    <ul>
      ${missing.map(
        (node) => html`<li><b>${node.id}</b>: <${Prose} text=${node.error || "no answer"} /></li>`,
      )}
    </ul>
  </div>`;
}

/** `title` is a string. `lead`, such as an avatar, stands before it, `about` below it, and
 *  `actions` beside it. `heading` is markup with an `h1`, in place of the title. */
export function Page({ title, heading, lead, about, actions, coverage, children }) {
  useEffect(() => {
    function show() {
      document.title = `${waiting.get() ? `(${capped(waiting.get())}) ` : ""}${title} · crewlet`;
    }
    show();
    return waiting.watch(show);
  }, [title]);
  return html`<div class="page">
    <div class="page-head">
      ${lead}
      <div class="page-title">
        ${heading || html`<h1>${title}</h1>`}
        ${about && html`<div class="about">${about}</div>`}
      </div>
      ${actions && html`<div class="actions">${actions}</div>`}
      <${Coverage} coverage=${coverage} />
    </div>
    ${children}
  </div>`;
}

export function Card({ title, actions, class: extra = "", children }) {
  return html`<section class="card ${extra}">
    ${(title || actions) &&
    html`<div class="card-head">
      ${title && html`<h2>${title}</h2>`} ${actions && html`<div class="actions">${actions}</div>`}
    </div>`}
    ${children}
  </section>`;
}

/** A heading above its children, without a frame. */
export function Section({ title, icon, count, actions, children }) {
  return html`<section class="section">
    <div class="card-head">
      <h2>
        ${icon && html`<${Icon} name=${icon} />`}${title}
        ${count != null && html` <span class="count">${count}</span>`}
      </h2>
      ${actions && html`<div class="actions">${actions}</div>`}
    </div>
    ${children}
  </section>`;
}

/** A framed list. Each child is an `<li class="row">`, in which `.grow` takes the free width. */
export function Rows({ label, children }) {
  return html`<ul class="plain rows" aria-label=${label}>${children}</ul>`;
}

/** Large figures. `items` is a list of [name, value, optional note]. */
export function Stats({ items }) {
  const stat = ([name, value, note]) =>
    html`<div><dt>${name}</dt><dd>${value}</dd>${note && html`<dd>${note}</dd>`}</div>`;
  return html`<dl class="stats">${items.filter(Boolean).map(stat)}</dl>`;
}

/** How much of a limit is used. A text beside it must say the same. */
export function Meter({ used, limit }) {
  const share = limit > 0 ? Math.min(1, used / limit) : 0;
  const tone = share >= 1 ? "bad" : share >= 0.8 ? "warn" : "";
  return html`<span class="meter ${tone}" aria-hidden="true">
    <i style=${{ width: `${share * 100}%` }} />
  </span>`;
}

/** Says that there is nothing, and what would change that. A whole page's has an `icon`. */
export function Empty({ title, icon, actions, children }) {
  return html`<div class="empty">
    ${icon && html`<${Icon} name=${icon} />`} ${title && html`<strong>${title}</strong>`}
    ${children && html`<p>${children}</p>`}
    ${actions && html`<div class="actions">${actions}</div>`}
  </div>`;
}

export function Loading() {
  return html`<p class="loading" role="status">
    <span class="unseen">Loading…</span><i /><i /><i />
  </p>`;
}

export function Failure({ error, retry }) {
  if (!error) return null;
  return html`<div class="failure banner bad" role="alert">
    <${Icon} name="circle-alert" tone="bad" /><${Prose} text=${error.message} />
    ${retry && html`<button type="button" onClick=${retry}>Try again</button>`}
  </div>`;
}

/** Renders the result of `useGet`: `<${Loaded} of=${result}>${(data) => ...}<//>`. */
export function Loaded({ of, children }) {
  return html`<${Failure} error=${of.error} retry=${of.reload} />
    ${of.loading && html`<${Loading} />`}
    ${of.data?.partial &&
    html`<p class="banner warn" role="status"><${Prose} text=${of.data.partial.message} /></p>`}
    ${of.data != null && children(of.data)}`;
}

/** Links that set the query's `name`. `tabs` maps values to labels; the first is the default. */
export function Tabs({ tabs, name = "tab", label = "Sections" }) {
  const { segments, query } = route.use();
  const current = Object.hasOwn(tabs, query[name]) ? query[name] : Object.keys(tabs)[0];
  return html`<nav class="tabs" aria-label=${label}>
    ${Object.entries(tabs).map(
      ([value, text]) =>
        html`<a
          href=${href(...segments, { ...query, [name]: value })}
          aria-current=${value === current ? "true" : null}
          >${text}</a
        >`,
    )}
  </nav>`;
}
