// The frame of a page that reads a state log: how it was served, what it lacks, and refusals.

import { Badge, Card, Empty, Failure, Loading, Page, Prose, Time } from "../../components.js";
import { LEVELS, byPosition, chooseLevel, level, token } from "../../domains.js";
import { counted, duration } from "../../format.js";
import { html } from "../../lib.js";
import { href } from "../../router.js";

const WEAKEST_FIRST = ["consistent_prefix", "stale", "session", "linearizable"];

const OFF = {
  tracker: ["This company has no tracker", "project: ENG"],
  pages: ["This company has no pages", "space: handbook"],
};

export function TurnOn({ domain }) {
  const [title, line] = OFF[domain];
  return html`<${Empty} title=${title}>
    <${Prose} text=${`Write \`${line}\` in the company file and run \`crewlet apply\`.`} />
  <//>`;
}

function Lag({ answers }) {
  if (answers.some((answer) => !answer.lag)) return html`<${Badge} tone="warn">lag unknown<//>`;
  const lags = answers.map(({ lag }) => lag);
  const [{ records, seconds }] = lags.sort((a, b) => b.records - a.records);
  if (!records) return html`<span>no lag</span>`;
  const time = seconds ? `, ${duration(seconds)}` : "";
  return html`<${Badge} tone="warn">${counted(records, "record")} behind${time}<//>`;
}

/** A page is made of several answers. It states their weakest level, lowest position, most lag. */
function Facts({ answers, failing }) {
  const served = WEAKEST_FIRST.find((name) => answers.some((answer) => answer.level === name));
  const position = answers.map((answer) => answer.position).sort(byPosition)[0];
  const nodes = [...new Set(answers.map((answer) => answer.node))].join(", ");
  const overruled = answers.find((answer) => answer.overruled)?.overruled;
  return html`<span title=${LEVELS.get(served)}>
      ${failing ? "Last served" : "Served"} at <b>${served}</b>
      ${overruled && `, not ${overruled},`} by <bdi>${nodes}</bdi>
    </span>
    <span class="mono">${token(position)}</span>
    ${!failing && html`<${Lag} answers=${answers} />`}`;
}

function Served({ answers, failing }) {
  const chosen = level.use();
  return html`<div class="served" role="group" aria-label="Consistency">
    ${answers.length > 0 && html`<${Facts} answers=${answers} failing=${failing} />`}
    <label title=${LEVELS.get(chosen)}>
      <span>Read level</span>
      <select value=${chosen} onChange=${(event) => chooseLevel(event.target.value)}>
        ${[...LEVELS.keys()].map((name) => html`<option value=${name}>${name}</option>`)}
      </select>
    </label>
  </div>`;
}

function Incomplete({ answers }) {
  const answer = answers.find(({ complete }) => !complete);
  if (!answer) return null;
  const { records, scope = [] } = answer.incomplete ?? {};
  const about = scope.length ? ` about ${scope.join(", ")}` : "";
  return html`<p class="banner warn" role="status">
    <strong>This page may be incomplete.</strong> The node holds${" "}
    ${records ? counted(records, "record") : "records"}${about} that it cannot apply. Use another
    node, or upgrade this one.
  </p>`;
}

function Refusal({ of: { error, reload, at } }) {
  const { hint, detail } = error.details ?? {};
  const age = at && html`<p>What follows was read at <${Time} at=${at} />.</p>`;
  if (!hint && !at) return html`<${Failure} error=${error} retry=${reload} />`;
  return html`<div class="failure banner bad" role="alert">
    <div>
      ${hint && html`<strong>The node refused this read: <code>${error.code}</code></strong>`}
      <p><${Prose} text=${hint ? detail : error.message} /></p>
      ${hint && html`<p><${Prose} text=${hint} /> <a href="#/replication">Replication</a></p>`}
      ${age}
    </div>
    <button type="button" onClick=${reload}>Try again</button>
  </div>`;
}

/** Like `Page`, for the result `of` a `useReading`. `controls` stay while a read fails or loads.
 *  The child is a function of the data. */
export function DomainPage({ domain, of, controls, servedLast, children, ...head }) {
  if (of.error?.code === "domain_off") {
    return html`<${Page} title=${head.title}><${Card}><${TurnOn} domain=${domain} /><//><//>`;
  }
  const served = html`<${Served} answers=${of.answers} failing=${Boolean(of.error)} />`;
  return html`<${Page} ...${head}>
    ${!servedLast && served}
    ${controls}
    ${of.error && html`<${Refusal} of=${of} />`}
    <${Incomplete} answers=${of.answers} />
    ${of.loading && html`<${Loading} />`}
    ${of.data && html`<div class="stack">${children(of.data)}</div>`}
    ${servedLast && served}
  <//>`;
}

/** What a search's answer says about its own limits. */
export function SearchNotes({ indexing, partial }) {
  return html`${indexing &&
    html`<p class="banner" role="status">The search index is catching up: it may miss changes.</p>`}
    ${partial &&
    html`<p class="banner" role="status">Nothing has all the words. These have some.</p>`}`;
}

/** The author of a change, and the turn that made it. */
export function Author({ by, turn }) {
  return html`<b>${by}</b>${turn && html` in <a href=${href("turns", turn)}>a turn</a>`}`;
}
