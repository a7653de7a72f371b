// One turn: its result, its handler's steps, its place in the trace, and its input, answer and events.

import { useGet, useOperator } from "../../api.js";
import { Card, Empty, Facts, Failure, Json, Loaded, Loading, Page } from "../../components.js";
import { Person, Prose, Table, Tabs, Time } from "../../components.js";
import { duration, number } from "../../format.js";
import { html, useEffect, useMemo, useState } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { href } from "../../router.js";
import { word } from "../../words.js";
import { NotHere, Said, costOf, subjectFact } from "../parts/bits.js";
import { EventsTable } from "../system/events-table.js";
import { TurnLessons } from "../team/lessons.js";
import { coverageOf } from "../parts/paging.js";
import { Refresh } from "../parts/period.js";
import { around, treeOf } from "./steps.js";
import { StopButton } from "../parts/thread.js";
import { Transcript, WorkLine } from "./transcript.js";
import { Tree } from "./tree.js";
import { Outcome, wokenBy } from "./turns-table.js";

const RUNNING_EVERY_S = 3;

/** Add the turn's events that the trace lacks, because it was cut or an attempt has another. */
function eventsOf(turn, trace) {
  const inTrace = trace?.rows ?? [];
  const known = new Set(inTrace.map(({ row }) => row.id));
  const phases = new Map(turn.phases.map((one) => [one.span_id, { ...one, phase: one.name }]));
  const others = turn.events.filter((row) => !known.has(row.id));
  return [...inTrace, ...others.map((row) => ({ row, event: phases.get(row.span_id) }))];
}

const cachedShare = (spend) => Math.floor((100 * spend.cached_tokens) / spend.input_tokens);

function Summary({ turn, traceback }) {
  const facts = [
    ["Outcome", html`<${Outcome} outcome=${turn.outcome} failed=${turn.failed} />`],
    ["Agent", html`<${Person} handle=${turn.seat} />`],
    ["Started", html`<${Time} at=${turn.started_at} />`],
    turn.duration_s !== null && ["Took", duration(turn.duration_s)],
    turn.duration_s - turn.worked_s >= 1 && ["Worked for", duration(turn.worked_s)],
    ["Attempts", number(turn.attempts)],
    turn.tokens > 0 && ["Tokens", number(turn.tokens)],
    ["Cost", costOf(turn.spend)],
    turn.spend.input_tokens > 0 && ["From the cache", `${cachedShare(turn.spend)} % of the input`],
    ["Woken by", wokenBy(turn)],
    turn.conversation &&
      ["Conversation", html`<a href=${href("conversations", turn.conversation)}>All its turns</a>`],
    subjectFact(turn.work_item, turn.conversation),
    ["Node", turn.nodes.join(", ")],
  ];
  return html`<${Card}>
    <${Facts} items=${facts} />
    ${turn.reason &&
    html`<div class="banner ${turn.failed ? "bad" : "warn"}">
      <${turn.failed ? Said : Prose} text=${turn.reason} />
    </div>`}
    ${traceback && html`<${Json} value=${traceback} />`}
  <//>`;
}

/** The finished steps of the turn's tasks. Their values may hold secrets, so the node shows none. */
function Steps({ turn: { steps = [], summary } }) {
  const ranIn = ({ turn_id: id }) =>
    id === summary.id ? "This turn" : html`<a href=${href("turns", id)}>Another turn</a>`;
  const columns = [
    { title: "Step", cell: ({ name }) => html`<bdi>${name}</bdi>` },
    { title: "Started", cell: (step) => html`<${Time} at=${step.started_at} />` },
    { title: "Took", number: true, cell: (step) => duration(step.duration_s) },
    { title: "Ran in", cell: ranIn },
  ];
  return steps.length > 0 &&
    html`<${Card} title="Steps"><${Table} label="Steps" columns=${columns} rows=${steps} /><//>`;
}

function Input({ turn }) {
  if (!turn.input.length) {
    return html`<${Empty}>The events that woke this turn are not in the record.<//>`;
  }
  return turn.input.map(
    ({ row, text }) =>
      html`<div class="message">
        <p class="muted">
          <${Time} at=${row.at} /> <a href=${href("events", row.id)}>${word("event", row.type)}</a>
        </p>
        <${Said} text=${text || row.summary} />
      </div>`,
  );
}

function Answer({ turn }) {
  const work = html`<${WorkLine} of=${turn} />`;
  if (turn.answer) return html`${work}<div class="message"><${Said} text=${turn.answer} /></div>`;
  const waits = ["running", "suspend"].includes(turn.summary.outcome);
  return html`${work}<${Empty}>${waits ? "No answer yet." : "This turn gave no answer."}<//>`;
}

const TABS = new Map([
  ["input", Input],
  ["answer", Answer],
  ["events", ({ turn }) => html`<${EventsTable} rows=${turn.events} />`],
]);

function Details({ turn, trace, tab }) {
  const { id, trace_id: traceId } = turn.summary;
  const roots = useMemo(() => around(treeOf(eventsOf(turn, trace.data)), id), [turn, trace.data]);
  const tabs = { input: "Input", answer: "Answer", events: `Events (${turn.events.length})` };
  const whole = traceId && html`<a href=${href("traces", traceId)}>Whole trace</a>`;
  const omitted = Math.max(turn.omitted, trace.data?.omitted ?? 0);
  return html`<${Summary} turn=${turn.summary} traceback=${turn.traceback} />
    ${useOperator() &&
    html`<${Card} title="Transcript"><${Transcript} turn=${turn.summary} whole /><//>`}
    <${TurnLessons} turn=${turn} />
    <${Steps} turn=${turn} />
    <${Card} title="Trace" actions=${whole}>
      <${Failure} error=${trace.error} retry=${trace.reload} />
      ${trace.loading
        ? html`<${Loading} />`
        : html`<${Tree} roots=${roots} current=${id} omitted=${omitted} />`}
    <//>
    <${Card}><${Tabs} tabs=${tabs} /><${TABS.get(tab) ?? Input} turn=${turn} /><//>`;
}

export default function Turn({ params, query }) {
  const [every, setEvery] = useState(0);
  const turn = useGet(`/turns/${encodeURIComponent(params.id)}`, null, { every });
  const summary = turn.data?.summary;
  const tracePath = summary?.trace_id && `/events/trace/${encodeURIComponent(summary.trace_id)}`;
  const trace = useGet(tracePath || null, null, { every });
  const running = summary?.outcome === "running";
  useEffect(() => setEvery(running ? RUNNING_EVERY_S : 0), [running]);
  return html`<${Page}
    title=${summary ? `Turn of ${nameOf(summary.seat)}` : "Turn"}
    about=${html`<span class="mono">${params.id}</span>`}
    actions=${html`${running && html`<${StopButton} turn=${summary} />`}<${Refresh} />`}
    coverage=${coverageOf(turn.data, trace.data)}
  >
    <${Loaded} of=${turn}>
      ${(data) =>
        data.summary
          ? html`<${Details} turn=${data} trace=${trace} tab=${query.tab} />`
          : html`<${NotHere} noun="turn" />`}
    <//>
  <//>`;
}
