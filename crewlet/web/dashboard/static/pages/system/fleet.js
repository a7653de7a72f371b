// The nodes of the fleet, and draining them.

import { useGet } from "../../api.js";
import { ActButton, Badge, Card, Loaded, Page, Prose, Table } from "../../components.js";
import { bytes, counted, duration, number } from "../../format.js";
import { html } from "../../lib.js";
import { coverage } from "../../live.js";
import { href } from "../../router.js";

const NEARLY_FULL = 0.1;

const TONES = new Map(Object.entries({ serving: "good", silent: "bad", gone: "" }));

function Drain({ node, last }) {
  const args = { node: node.id };
  if (["draining", "drained"].includes(node.state)) {
    return html`<${ActButton} verb="node.undrain" args=${args} label="Undrain"
      name="Undrain ${node.id}" primary />`;
  }
  if (node.state !== "serving") return null;
  return html`<${ActButton} verb="node.drain" args=${args} label="Drain" name="Drain ${node.id}"
    confirm="Drain ${node.id}" undoable danger=${last}>
    <p>The node finishes its running turns and gives up ${counted(node.seats, "seat")}.</p>
    ${last &&
    html`<p class="banner warn">No other node is serving: all mail waits until you undrain it.</p>`}
  <//>`;
}

function Record({ part }) {
  if (!part) return "–";
  if (part.answered && !part.error) return "answers";
  return html`<${Badge} tone="warn">${part.answered ? "has gaps" : "no answer"}<//>`;
}

function Disk({ disk }) {
  if (!disk) return "–";
  const text = `${bytes(disk.free)} of ${bytes(disk.total)}`;
  if (disk.free > disk.total * NEARLY_FULL) return text;
  return html`<${Badge} tone="warn">only ${text}<//>`;
}

function heard({ heard_s }) {
  if (heard_s == null) return "–";
  return heard_s < 1 ? "now" : `${duration(Math.round(heard_s))} ago`;
}

function notesOf(node) {
  const labels = Object.entries(node.labels).map(([name, value]) => `${name}=${value}`);
  const behind = node.behind && `behind: ${node.behind}`;
  return [node.note, behind, labels.join(" ")].filter(Boolean).join("; ");
}

function columns(nodes, covered) {
  const last = nodes.filter((node) => node.state === "serving").length === 1;
  const partOf = (node) => covered?.nodes.find((part) => part.id === node.id);
  return [
    { title: "Node", cell: (node) => html`<b>${node.id}</b>` },
    {
      title: "State",
      cell: ({ state }) => html`<${Badge} tone=${TONES.get(state) ?? "warn"}>${state}<//>`,
    },
    {
      title: "Seats",
      cell: (node) =>
        html`<a href=${href("overview", { seat: node.id })}>${number(node.seats)}</a>`,
      number: true,
    },
    { title: "Turns now", cell: (node) => number(node.running), number: true },
    { title: "Revision", cell: (node) => number(node.revision), number: true, class: "gap" },
    { title: "History", cell: (node) => html`<${Record} part=${partOf(node)} />` },
    { title: "Disk free", cell: (node) => html`<${Disk} disk=${node.disk} />`, class: "nowrap" },
    { title: "Last heard", cell: heard, class: "nowrap" },
    { title: "Roles", cell: (node) => node.roles.join(", ") || "all", minor: true },
    nodes.some(notesOf) && { title: "Note", cell: (node) => html`<${Prose} text=${notesOf(node)} />` },
    {
      title: html`<span class="unseen">Act</span>`,
      cell: (node) => html`<${Drain} node=${node} last=${last} />`,
      class: "end",
    },
  ];
}

export default function Fleet() {
  const covered = coverage.use();
  const about = "The nodes that share this company's seats.";
  return html`<${Page} title="Fleet" about=${about} coverage=${covered}>
    <${Loaded} of=${useGet("/fleet", null, { every: 3 })}>
      ${({ rows }) => html`<${Card}>
        <${Table} label="Nodes" columns=${columns(rows, covered)} rows=${rows}
          rowKey=${(node) => node.id} empty="No node has a session." />
      <//>`}
    <//>
  <//>`;
}
