// The technical record of one turn: its place in the trace, and its events.

import { useGet } from "../../api.js";
import { Card, Failure, Loaded, Loading, Page } from "../../components.js";
import { html, useMemo } from "../../lib.js";
import { href } from "../../router.js";
import { NotHere } from "../parts/bits.js";
import { coverageOf } from "../parts/paging.js";
import { Refresh } from "../parts/period.js";
import { EventsTable } from "../system/events-table.js";
import { around, treeOf } from "./steps.js";
import { Tree } from "./tree.js";
import { useTurn } from "./turn.js";

/** Add the turn's events that the trace lacks, because it was cut or an attempt has another. */
function eventsOf(turn, trace) {
  const inTrace = trace?.rows ?? [];
  const known = new Set(inTrace.map(({ row }) => row.id));
  const phases = new Map(turn.phases.map((one) => [one.span_id, { ...one, phase: one.name }]));
  const others = turn.events.filter((row) => !known.has(row.id));
  return [...inTrace, ...others.map((row) => ({ row, event: phases.get(row.span_id) }))];
}

function Details({ turn, trace }) {
  const { id, trace_id: traceId } = turn.summary;
  const roots = useMemo(() => around(treeOf(eventsOf(turn, trace.data)), id), [turn, trace.data]);
  const whole = traceId && html`<a href=${href("traces", traceId)}>Whole trace</a>`;
  const omitted = Math.max(turn.omitted, trace.data?.omitted ?? 0);
  return html`<${Card} title="Trace" actions=${whole}>
      <${Failure} error=${trace.error} retry=${trace.reload} />
      ${trace.loading ? html`<${Loading} />` : html`<${Tree} roots=${roots} current=${id} omitted=${omitted} />`}
    <//>
    <${Card} title="Events (${turn.events.length})"><${EventsTable} rows=${turn.events} /><//>`;
}

export default function TurnTrace({ params: { id } }) {
  const { turn, every } = useTurn(id);
  const summary = turn.data?.summary;
  const path = summary?.trace_id && `/events/trace/${encodeURIComponent(summary.trace_id)}`;
  const trace = useGet(path || null, null, { every });
  const about = html`<a class="mono" href=${href("turns", id)}>${id}</a>
    ${summary && ` on ${summary.nodes.join(", ")}`}`;
  return html`<${Page} title="Trace of a turn" about=${about} actions=${html`<${Refresh} />`}
    coverage=${coverageOf(turn.data, trace.data)}>
    <${Loaded} of=${turn}>
      ${(data) => (summary ? html`<${Details} turn=${data} trace=${trace} />` : html`<${NotHere} noun="turn" />`)}
    <//>
  <//>`;
}
