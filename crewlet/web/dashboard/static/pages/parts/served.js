// The frame of a page that reads a state log: how it was served, what it lacks, and refusals.

import { Empty, Failure, Field, Loading, Name, Page, Prose, Time } from "../../components.js";
import { LEVELS, byPosition, chooseLevel, isFleet, level, token } from "../../domains.js";
import { counted, duration } from "../../format.js";
import { html } from "../../lib.js";
import { href } from "../../router.js";
import { word } from "../../words.js";

const WEAKEST_FIRST = ["consistent_prefix", "stale", "session", "linearizable"];

const OFF = {
  artifacts: ["This company has no artifacts", "artifacts: true"],
  artifact_data: ["This company has no shared tables", "artifacts: true"],
  tracker: ["This company has no board", "project: ENG"],
  pages: ["This company has no pages", "space: handbook"],
};

export function TurnOn({ domain }) {
  const [title, line] = OFF[domain];
  return html`<${Empty} icon="settings" title=${title}>
    <${Prose} text=${`Write \`${line}\` in the company file and run \`crewlet apply\`.`} />
  <//>`;
}

/** Returns [text, tone] for the answer that is furthest behind. */
function freshness(answers, failing) {
  if (failing || !answers.length) return [failing ? "Not up to date" : "Reading", "warn"];
  if (answers.some((answer) => !answer.lag)) return ["Age unknown", "warn"];
  const lags = answers.map(({ lag }) => lag);
  const [{ records, seconds }] = lags.sort((a, b) => b.records - a.records);
  if (!records) return ["Up to date", ""];
  return [`${seconds ? duration(seconds) : counted(records, "change")} behind`, "warn"];
}

/** A page is made of several answers. It states their weakest level and lowest position. */
function Source({ answers, failing }) {
  const served = WEAKEST_FIRST.find((name) => answers.some((answer) => answer.level === name));
  const position = answers.map((answer) => answer.position).sort(byPosition)[0];
  const nodes = [...new Set(answers.map((answer) => answer.node))].join(", ");
  const overruled = answers.find((answer) => answer.overruled)?.overruled;
  return html`<p>
      ${failing ? "Last served" : "Served"} at <b>${served}</b>
      ${overruled && `, not ${overruled},`} by <bdi>${nodes}</bdi>
    </p>
    <p class="mono">${token(position)}</p>`;
}

function Served({ answers, failing }) {
  const chosen = level.use();
  const [text, tone] = freshness(answers, failing);
  if (!isFleet.use() && !tone) return null;
  const option = (name) => html`<option value=${name}>${word("level", name)}</option>`;
  return html`<details class="served">
    <summary class="status ${tone}">${text}</summary>
    <div>
      ${answers.length > 0 && html`<${Source} answers=${answers} failing=${failing} />`}
      <${Field} label="Read level">
        <select value=${chosen} onChange=${(event) => chooseLevel(event.target.value)}>
          ${LEVELS.map(option)}
        </select>
      <//>
    </div>
  </details>`;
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
export function DomainPage({ domain, of, controls, actions, children, ...head }) {
  if (of.error?.code === "domain_off") {
    return html`<${Page} title=${head.title}><${TurnOn} domain=${domain} /><//>`;
  }
  const served = html`<${Served} answers=${of.answers} failing=${Boolean(of.error)} />`;
  return html`<${Page} ...${head} actions=${[!of.loading && served, actions]}>
    ${controls}
    ${of.error && html`<${Refusal} of=${of} />`}
    <${Incomplete} answers=${of.answers} />
    ${of.loading && html`<${Loading} />`}
    ${of.data && html`<div class="stack">${children(of.data)}</div>`}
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
  return html`<b><${Name} handle=${by} /></b>
    ${turn && html` in <a href=${href("turns", turn)}>a turn</a>`}`;
}
