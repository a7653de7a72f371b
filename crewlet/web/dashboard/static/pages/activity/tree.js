// Draws the steps of a trace as a tree with time bars and tokens.

import { Badge, Table } from "../../components.js";
import { counted, duration, number } from "../../format.js";
import { html, useMemo, useState } from "../../lib.js";
import { lines } from "./steps.js";

const DEEPEST = 12;
const UNSCROLLED = 30; // as many rows as a windowed table renders at once

/** Return the first and the last instant of the steps. */
export function extent(all) {
  const start = all.reduce((least, { step }) => Math.min(least, step.start), Infinity);
  const end = all.reduce((most, { step }) => Math.max(most, step.end ?? step.start), start);
  return { start, length: Math.max(1, end - start) };
}

function What({ step, depth, closed, toggle }) {
  const title = `${step.kind} ${step.name}`;
  const name = html`<span class="kind">${step.kind}</span> <b>${step.name}</b>`;
  return html`<div class="step" style=${{ "--depth": Math.min(depth, DEEPEST) }}>
    ${step.children.length
      ? html`<button
          type="button"
          class="twisty"
          aria-label="Parts of ${title}"
          aria-expanded=${!closed}
          onClick=${toggle}
        />`
      : html`<span class="twisty" />`}
    <span class="dot ${step.kind}" />
    <span class="label" title=${step.note}>
      <span class="unseen">level ${depth + 1}, </span>
      ${step.link ? html`<a href=${step.link}>${name}</a>` : name}${" "}
      ${step.failed && html`<${Badge} tone="bad">failed<//> `}
      <span class="muted">${step.note}</span>
    </span>
  </div>`;
}

function When({ step, whole }) {
  const offset = step.start - whole.start;
  const length = step.open ? whole.length - offset : (step.end ?? step.start) - step.start;
  const percent = (ms) => `${(100 * ms) / whole.length}%`;
  const style = { left: `min(${percent(offset)}, 100% - 3px)`, width: percent(length) };
  const label = `starts after ${duration(offset / 1000)}`;
  const tone = step.failed ? "bad" : step.kind;
  return html`<span class="track" role="img" aria-label=${label} title=${label}>
    <span class="bar ${tone} ${step.open ? "open" : ""}" style=${style} />
  </span>`;
}

function took(step) {
  if (step.open) return "open";
  return step.end === null ? "" : duration((step.end - step.start) / 1000);
}

/** `current` is the id of the turn to highlight. */
export function Tree({ roots, current, omitted }) {
  const [closed, setClosed] = useState(new Set());
  const whole = useMemo(() => extent(lines(roots)), [roots]);
  const rows = useMemo(() => lines(roots, closed), [roots, closed]);
  function toggle(key) {
    const next = new Set(closed);
    if (!next.delete(key)) next.add(key);
    setClosed(next);
  }
  const what = ({ step, depth }) =>
    html`<${What}
      step=${step}
      depth=${depth}
      closed=${closed.has(step.key)}
      toggle=${() => toggle(step.key)}
    />`;
  const columns = [
    { title: "Step", cell: what },
    {
      title: `0 to ${duration(whole.length / 1000)}`,
      class: "when",
      cell: ({ step }) => html`<${When} step=${step} whole=${whole} />`,
    },
    { title: "Took", number: true, class: "took", cell: ({ step }) => took(step) },
    {
      title: "Tokens",
      number: true,
      minor: true,
      width: "5rem",
      cell: ({ step }) => (step.tokens ? number(step.tokens) : ""),
    },
  ];
  const isCurrent = ({ step }) => step.kind === "turn" && step.row.turn_id === current;
  return html`${omitted > 0 &&
    html`<p class="banner warn">
      This tree leaves out ${counted(omitted, "event")} from its middle. The Events page has them.
    </p>`}
    <div class="tree ${rows.length <= UNSCROLLED ? "short" : ""}">
      <${Table}
        label="Trace"
        columns=${columns}
        rows=${rows}
        rowKey=${({ step }) => step.key}
        rowClass=${(line) => (isCurrent(line) ? "current" : "")}
        empty="No steps are recorded."
        windowed
      />
    </div>`;
}
