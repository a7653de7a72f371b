// The schedules of the company file: the next fire of each, and the answer to its last one.

import { useGet } from "../../api.js";
import { Badge, Card, Empty, Filters, Loaded, Page, Prose, SeatLink } from "../../components.js";
import { ActButton, Table, TextFilter, Time } from "../../components.js";
import { html } from "../../lib.js";
import { coverage } from "../../live.js";
import { href } from "../../router.js";
import { sentNote } from "../../states.js";
import { word } from "../../words.js";
import { Said } from "../parts/bits.js";
import { ScheduleForm } from "../team/company-forms.js";
import { FormButton, useCompany } from "../team/company.js";
import { WorkLine } from "../activity/transcript.js";
import { Outcome } from "../activity/turns-table.js";

const SEATS_NAMED = 3;

function Targets({ targets }) {
  const more = targets.length - SEATS_NAMED;
  return html`<span class="names">
    ${targets.slice(0, SEATS_NAMED).map((handle) => html`<${SeatLink} handle=${handle} />`)}
    ${more > 0 && html`<span>and ${more} more</span>`}
  </span>`;
}

function Fired({ outcome, note }) {
  if (!outcome) return html`<span class="muted">not due yet</span>`;
  const tone = outcome === "fired" ? "" : "warn";
  return html`<${Badge} tone=${tone}>${word("fire", outcome)}<//> <${Prose} text=${note} />`;
}

function RunNow({ row: { name, scope, targets } }) {
  const done = (rows) =>
    rows.find((row) => !row.changed)?.note ?? sentNote(`Sent the task of ${name}`, targets);
  return html`<${ActButton} verb="schedule.run" args=${{ name, scope }} label="Run now"
    name="Run now: ${name}" done=${done} />`;
}

const COLUMNS = [
  { title: "Next", cell: (row) => html`<${Time} at=${row.next} ago />` },
  {
    title: "Name",
    cell: (row) => html`<b>${row.name}</b> <span class="muted">${row.scope}</span>`,
  },
  { title: "When", cell: (row) => html`<code>${row.cron}</code> ${row.zone}` },
  { title: "Wakes", cell: (row) => html`<${Targets} targets=${row.targets} />` },
  { title: "Last due", cell: (row) => html`<${Time} at=${row.last} />`, minor: true },
  { title: "Task", cell: (row) => html`<${Fired} ...${row} />` },
  {
    title: html`<span class="unseen">Acts</span>`,
    cell: (row) => html`<${RunNow} row=${row} />`,
    class: "end",
  },
];

function Result({ name, result }) {
  const { seat, outcome, reason, answer } = result;
  const failed = result.work_failed || ["nak", "abandon"].includes(outcome);
  return html`<div class="message">
    <p>
      <b>${name}</b> <${Outcome} outcome=${outcome} failed=${failed} />${" "}
      <span class="muted">
        <${SeatLink} handle=${seat} /> · <${Time} at=${result.ended_at} ago /> ·${" "}
        <a href=${href("turns", result.turn_id)}>Show the turn</a>
      </span>
    </p>
    ${reason && html`<p class="reason-text ${failed ? "bad" : ""}">${reason}</p>`}
    <${WorkLine} of=${result} />
    ${answer && html`<${Said} text=${answer} />`}
  </div>`;
}

function Results({ rows }) {
  const partial = rows.some((row) => !row.results_complete);
  const results = rows.flatMap(({ scope, name, results = [] }) =>
    results.map(
      (one) => html`<${Result} key="${scope} ${name} ${one.seat}" name=${name} result=${one} />`,
    ),
  );
  if (!results.length && !partial) return null;
  return html`<${Card} title="Last results">
    ${partial &&
    html`<p class="muted">Some results could not be read. They may be missing or out of date.</p>`}
    ${results}
  <//>`;
}

function listed(rows, text) {
  const next = (row) => Date.parse(row.next) || Number.MAX_SAFE_INTEGER;
  const words = (row) => [row.name, row.scope, ...row.targets].join(" ").toLowerCase();
  return rows.filter((row) => words(row).includes(text)).sort((a, b) => next(a) - next(b));
}

export default function Schedules({ query }) {
  const text = (query.text ?? "").toLowerCase();
  const list = (rows) => html`
    <${Filters}><${TextFilter} name="text" label="Name, unit or seat" /><//>
    <${Table} label="Schedules" columns=${COLUMNS} rows=${listed(rows, text)}
      empty="No schedule matches." />`;
  const none = html`<${Empty} icon="clock" title="No schedules">
    Add one here, or as <code>schedules</code> of a role or a unit in the company file.
  <//>`;
  const about = "Tasks that seats receive at fixed times.";
  const add = html`<${FormButton} form=${ScheduleForm} chart=${useCompany().data?.rows[0]} label="Add"
    icon="plus" class="primary" />`;
  return html`<${Page} title="Schedules" about=${about} actions=${add} coverage=${coverage.use()}>
    <${Loaded} of=${useGet("/schedules", null, { every: 10 })}>
      ${({ rows }) => html`<${Card}>${rows.length ? list(rows) : none}<//>
        <${Results} rows=${listed(rows, text)} />`}
    <//>
  <//>`;
}
