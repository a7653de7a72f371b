// Each state log: how full it is, what holds its floor, and how far each node's copy has come.

import { useGet } from "../../api.js";
import { Badge, Card, Facts, Loaded, Page, Prose, Table, Time } from "../../components.js";
import { token } from "../../domains.js";
import { bytes, counted, number } from "../../format.js";
import { html } from "../../lib.js";
import { Share } from "../parts/bits.js";
import { TurnOn } from "../parts/served.js";

const NEARLY_FULL = 0.8;

const TONES = new Map(
  Object.entries({ ok: "good", evicted: "", maintenance: "warn", seal: "warn" }),
);

/** @type {[RegExp, string][]} */
const TERMS = [
  [/^min_age$/, "The log keeps records that are younger than `retention.min_age_days`."],
  [/^node /, "The log keeps what that node has not applied."],
  [/^wakes$/, "The log keeps records whose wakes are not yet published."],
  [/^hold of /, "The log keeps everything while that node adopts a copy."],
  [/^seal on /, "The log keeps everything while that node is sealed."],
  [/^backup$/, "The log keeps the records after the last `crewlet backup`."],
];

function advice({ node, state }) {
  if (state === "silent") return `Start it, or run \`crewlet retention evict ${node}\`.`;
  if (state === "evicted") return `\`crewlet retention readmit ${node}\` lets it back in.`;
  if (state === "below_floor") return "It needs trimmed records, and will adopt a copy.";
  if (state === "wrong_stream") return "The broker's log is not the one that its copy came from.";
  return "";
}

function noteOf(copy) {
  const retained = copy.retained > 0 && `It cannot apply ${counted(copy.retained, "record")}.`;
  return [advice(copy), retained, copy.error].filter(Boolean).join(" ");
}

function Lag({ records }) {
  if (records === 0) return "none";
  const text = records == null ? "unknown" : counted(records, "record");
  return html`<${Badge} tone="warn">${text}<//>`;
}

function columns(copies) {
  const note = (copy) => html`<${Prose} text=${noteOf(copy)} />`;
  const position = (copy) => html`<span class="mono">${token(copy.position)}</span>`;
  return [
    { title: "Node", width: "12%", cell: (copy) => html`<b>${copy.node}</b>` },
    {
      title: "State",
      width: "9rem",
      cell: ({ state }) => html`<${Badge} tone=${TONES.get(state) ?? "bad"}>${state}<//>`,
    },
    { title: "Position", width: "17rem", cell: position },
    { title: "Lag", width: "8rem", cell: (copy) => html`<${Lag} records=${copy.lag} />` },
    { title: "Reported", cell: (copy) => html`<${Time} at=${copy.reported_at} ago />` },
    copies.some(noteOf) && { title: "Note", cell: note },
  ];
}

function Log({ log }) {
  const share = log.bytes / log.capacity;
  const size = html`${bytes(log.bytes)} of ${bytes(log.capacity)}
    <${Share} share=${share} tone=${share > NEARLY_FULL ? "bad" : ""} />`;
  const empty = !log.last || log.last < log.first;
  const records = empty ? "none" : `${number(log.first)} to ${number(log.last)}`;
  const facts = [
    ["Size", log.capacity == null ? "unknown" : size],
    ["Records and barriers", log.last == null ? "unknown" : records],
    ["Floor", log.floor == null ? "unknown" : number(log.floor)],
    ["Held by", log.held_by || (log.floor != null && "no trim has run yet") || null],
    ["Last backup", log.last_backup_at ? html`<${Time} at=${log.last_backup_at} ago />` : "none"],
  ];
  const term = TERMS.find(([pattern]) => pattern.test(log.held_by))?.[1];
  const served = html`<span class="muted">Served at <b>${log.level}</b></span>`;
  return html`<${Card} title=${log.log} actions=${served} class="log">
    ${log.error && html`<p class="banner bad" role="alert"><${Prose} text=${log.error} /></p>`}
    ${log.note && html`<p class="banner warn" role="status">${log.note}</p>`}
    ${log.blocked &&
    html`<p class="banner warn">
      The floor cannot rise: the trim cannot read <b>${log.held_by}</b>.
    </p>`}
    <${Facts} items=${facts} />
    ${term && !log.blocked && html`<p class="muted"><${Prose} text=${term} /></p>`}
    <${Table} label="Copies of ${log.log}" columns=${columns(log.nodes)} rows=${log.nodes}
      rowKey=${(copy) => copy.node} empty="No node's position is known." />
  <//>`;
}

export default function Replication() {
  const about = "The state logs and each node's copy. Records below a log's floor may be gone.";
  return html`<${Page} title="Replication" about=${about}>
    <${Loaded} of=${useGet("/retention", null, { every: 3 })}>
      ${({ rows }) =>
        rows.length
          ? rows.map((log) => html`<${Log} key=${log.log} log=${log} />`)
          : html`<${Card}><${TurnOn} domain="tracker" /><${TurnOn} domain="pages" /><//>`}
    <//>
  <//>`;
}
