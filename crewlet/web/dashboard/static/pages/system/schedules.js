// The schedules of the company file: the next fire of each, and the answer to its last one.

import { useGet } from "../../api.js";
import { Badge, Card, Empty, Filters, Loaded, Page, Prose, SeatLink } from "../../components.js";
import { ActButton, IconButton, Table, TextFilter, Time } from "../../components.js";
import { html, useState } from "../../lib.js";
import { coverage } from "../../live.js";
import { href } from "../../router.js";
import { sentNote } from "../../states.js";
import { word } from "../../words.js";
import { Said } from "../parts/bits.js";
import { FormButton, useCompany } from "../team/company.js";
import { WorkLine } from "../activity/transcript.js";
import { Outcome } from "../activity/turns-table.js";
import { AddSchedule, EditSchedule, RemoveSchedule, writtenOf } from "./schedule-forms.js";

const SEATS_NAMED = 3;

function Targets({ targets }) {
  const more = targets.length - SEATS_NAMED;
  return html`<span class="names">
    ${targets.slice(0, SEATS_NAMED).map((handle) => html`<${SeatLink} handle=${handle} />`)}
    ${more > 0 && html`<span>and ${more} more</span>`}
  </span>`;
}

function Last({ last, outcome, note }) {
  if (!outcome) return html`<span class="muted">None yet</span>`;
  return html`<${Time} at=${last} short />${" "}
    <${Badge} tone=${outcome === "fired" ? "" : "warn"}>${word("fire", outcome)}<//> <${Prose} text=${note} />`;
}

const DAYS = { "*": "Every day", "MON-FRI": "Weekdays", "1-5": "Weekdays" };
const WEEK = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

/** One time on all days, on weekdays or on one day of the week is said in words. */
function When({ cron, zone }) {
  const [, minute, hour, day] = /^(\d+) (\d+) \* \* (\S+)$/.exec(cron.toUpperCase()) ?? [];
  const named = WEEK.find((name, at) => day === String(at) || day === name.slice(0, 3).toUpperCase());
  const days = DAYS[day] ?? (named && `${named}s`);
  const time = days && `${days} at ${hour.padStart(2, "0")}:${minute.padStart(2, "0")}`;
  return html`${time || html`<code>${cron}</code>`} <span class="muted">${zone}</span>`;
}

/** `open(View, row)` opens a form, which must outlast its row. */
function Acts({ row, open }) {
  const { name, scope, targets, written, editable } = row;
  const done = (rows) => rows.find((one) => !one.changed)?.note ?? sentNote(`Sent the message of ${name}`, targets);
  return html`<span class="actions">
    <${ActButton} verb="schedule.run" args=${{ name, scope }} label="Run now" name="Run now: ${name}" done=${done} />
    ${editable && written &&
    html`<${IconButton} icon="pencil" label="Edit ${name}" onClick=${() => open(EditSchedule, row)} />
      <${IconButton} icon="trash" label="Remove ${name}" onClick=${() => open(RemoveSchedule, row)} />`}
  </span>`;
}

const columnsOf = (open) => [
  { title: "Name", cell: (row) => html`<b>${row.name}</b>` },
  { title: "Message", cell: (row) => row.written && html`<span class="clamped" dir="auto">${row.written.text}</span>` },
  { title: "To", cell: (row) => html`<${Targets} targets=${row.targets} />` },
  { title: "When", cell: (row) => html`<${When} ...${row} />` },
  { title: "Next", class: "nowrap", cell: (row) => html`<${Time} at=${row.next} ago />` },
  { title: "Last time", cell: (row) => html`<${Last} ...${row} />` },
  { title: html`<span class="unseen">Acts</span>`, cell: (row) => html`<${Acts} row=${row} open=${open} />`, class: "end" },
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
  const chart = useCompany().data?.rows[0];
  const [form, setForm] = useState(null);
  const columns = columnsOf((View, row) => setForm({ View, row }));
  const withFile = (row) => ({ ...row, written: chart && writtenOf(chart, row), editable: chart?.editable });
  const list = (rows) => html`
    <${Filters}><${TextFilter} name="text" label="Name, unit or agent" /><//>
    <${Table} label="Schedules" columns=${columns} rows=${listed(rows, text).map(withFile)}
      rowKey=${({ scope, name }) => `${scope} ${name}`} empty="No schedule matches." />`;
  const none = html`<${Empty} icon="clock" title="No schedules">Add one, such as a summary each morning.<//>`;
  const about = "Messages that agents get at fixed times. Their latest answers appear on this page.";
  const add = html`<${FormButton} form=${AddSchedule} chart=${chart} label="Add" icon="plus" class="primary" />`;
  return html`<${Page} title="Schedules" about=${about} actions=${add} coverage=${coverage.use()}>
    <${Loaded} of=${useGet("/schedules", null, { every: 10 })}>
      ${({ rows }) => html`<${Card}>${rows.length ? list(rows) : none}<//>
        <${Results} rows=${listed(rows, text)} />`}
    <//>
    ${form && html`<${form.View} chart=${chart} row=${form.row} onClose=${() => setForm(null)} />`}
  <//>`;
}
