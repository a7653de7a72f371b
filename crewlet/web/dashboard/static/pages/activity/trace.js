// A trace: everything that one webhook or task caused, as a tree.

import { useGet } from "../../api.js";
import { Card, Facts, Loaded, Page, Time } from "../../components.js";
import { duration, number } from "../../format.js";
import { html, useMemo } from "../../lib.js";
import { href } from "../../router.js";
import { NotHere } from "../parts/bits.js";
import { Refresh } from "../parts/period.js";
import { lines, treeOf } from "./steps.js";
import { Tree, extent } from "./tree.js";

function Steps({ trace }) {
  const roots = useMemo(() => treeOf(trace.rows), [trace]);
  const all = lines(roots);
  const turns = all.map(({ step }) => step).filter((step) => step.kind === "turn");
  const tokens = turns.reduce((sum, turn) => sum + turn.tokens, 0);
  const atLeast = trace.omitted || !trace.coverage.complete ? "≥ " : "";
  const events = href("events", { trace: trace.trace_id });
  const facts = [
    ["Started", html`<${Time} at=${trace.rows[0].row.at} />`],
    ["Took", duration(extent(all).length / 1000)],
    ["Turns", atLeast + number(new Set(turns.map((turn) => turn.row.turn_id)).size)],
    ["Seats", [...new Set(turns.map((turn) => turn.name))].join(", ")],
    ["Tokens", tokens ? atLeast + number(tokens) : ""],
    ["Events", html`<a href=${events}>${number(trace.rows.length + trace.omitted)}</a>`],
  ];
  return html`<${Card}><${Facts} items=${facts} /><//>
    <${Card}><${Tree} roots=${roots} omitted=${trace.omitted} /><//>`;
}

export default function Trace({ params }) {
  const trace = useGet(`/events/trace/${encodeURIComponent(params.id)}`);
  return html`<${Page}
    title="Trace"
    about=${html`<span class="mono">${params.id}</span>`}
    actions=${html`<${Refresh} />`}
    coverage=${trace.data?.coverage}
  >
    <${Loaded} of=${trace}>
      ${(data) =>
        data.rows.length ? html`<${Steps} trace=${data} />` : html`<${NotHere} noun="trace" />`}
    <//>
  <//>`;
}
