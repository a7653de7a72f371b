// The approvals and questions that wait for a person. An operator answers them here.

import { useGet, useOperator } from "../../api.js";
import { ActButton, Badge, Card, Empty, Facts, Filters, Loaded, Page } from "../../components.js";
import { Prose, SeatLink, Table, Time } from "../../components.js";
import { Markdown } from "../../components/markdown.js";
import { counted } from "../../format.js";
import { html } from "../../lib.js";
import { coverage } from "../../live.js";
import { nameOf } from "../../roster.js";
import { href } from "../../router.js";
import { WhilePaused } from "../team/held.js";
import { AutomergeField, automergeOf } from "../work/automerge.js";
import { noteText, toolName } from "../../words.js";
import { Chips } from "../parts/bits.js";
import { Subject } from "../parts/subject.js";
import { withNames } from "../work/sentence.js";
import { MERGE, actionOf, publicationOf } from "../work/code.js";
import { Plan, planAction, planOf } from "./plan.js";
import { Publication, Words, indented } from "./requests.js";

const EVERY_S = 5;
const AT_ONCE = 10;

/** All that is asked. It is never cut, because an approval releases exactly these arguments. */
function Request({ run }) {
  const asked = publicationOf(run);
  if (asked) {
    return html`<p>It wants to ${actionOf(asked)}.</p>
      <${Publication} handle=${run.handle} id=${run.run_id} asked=${asked} />`;
  }
  const plan = planOf(run);
  if (plan) return html`<${Plan} handle=${run.handle} plan=${plan} />`;
  if (run.kind !== "approval") return html`<div class="question"><${Markdown} text=${run.text} /></div>`;
  return html`<pre class="json arguments">${indented(run.arguments)}</pre>`;
}

function Answers({ run }) {
  if (!useOperator()) return html`<p class="muted">Only an operator can answer here.</p>`;
  const about = { handle: run.handle, run_id: run.run_id };
  const place = { handle: run.handle, conversation: run.conversation };
  const button = (label, text, props, children) =>
    html`<${ActButton}
      verb="run.answer"
      args=${(values) => ({ ...about, text: text(values.words?.trim()), ...automergeOf(values) })}
      label=${label}
      done=${([row]) => `${nameOf(run.handle)}: ${noteText(row.note)}`}
      ...${props}
      >${children}<//
    >`;
  const request = html`<${Request} run=${run} />`;
  const yes = () => "yes";
  const no = (words) => (words ? `no: ${words}` : "no");
  const why = html`<${Words} label="Reason for the agent (optional)" />
    ${run.tool === MERGE && html`<${AutomergeField} ...${place} />`}`;
  const answer = html`${request}<${Words} label="Your answer" required />
    <${AutomergeField} ...${place} />`;
  const held = counted(run.held_messages, "held message");
  let buttons = [
    button("Answer", (words) => words, { primary: true, confirm: `Answer ${nameOf(run.handle)}` }, answer),
  ];
  if (run.kind === "approval") {
    const plan = planOf(run);
    const [action, refusal] = plan
      ? [planAction(plan), "Refuse the plan? A reason sends it back."]
      : run.tool === MERGE
        ? ["merge its work", "Refuse the merge? A reason sends the work back."]
        : [`call ${toolName(run.tool)} once`, `Refuse the call of ${toolName(run.tool)}?`];
    const approve = { primary: true, confirm: `Let ${nameOf(run.handle)} ${action}?` };
    const refuse = { danger: true, confirm: refusal };
    buttons = [button("Approve", yes, approve, request), button("Refuse", no, refuse, why)];
  } else if (run.kind === "loop") {
    const back = { primary: true, confirm: `Return ${held} to ${nameOf(run.handle)}?` };
    const drop = { danger: true, confirm: `Drop ${held} for good?` };
    buttons = [button("Continue", yes, back, request), button("Drop", no, drop, request)];
  }
  return html`<${WhilePaused} handle=${run.handle} isMerge=${run.tool === MERGE} />
    <div class="actions">${buttons}</div>`;
}

function titleOf(run) {
  const [name, plan] = [nameOf(run.handle), planOf(run)];
  if (plan) return `${name} wants to ${planAction(plan)}`;
  if (run.tool === MERGE) return `${name} wants to merge its work`;
  if (run.kind === "approval") return `${name} wants to call ${toolName(run.tool)}`;
  return run.kind === "loop" ? `${name} may be in a loop` : `${name} has a question`;
}

function Waiting({ row }) {
  const path = ["/runs", ...[row.handle, row.run_id].map(encodeURIComponent)].join("/");
  const shown = useGet(path);
  const run = shown.data?.rows[0];
  const facts = run && [
    ["Agent", html`<${SeatLink} handle=${run.handle} />`],
    ["Waits for", withNames(run.waits_for || "anyone")],
    ["Asked", html`<${Time} at=${row.since} ago />`],
    run.expires_at && ["Expires", html`<${Time} at=${run.expires_at} ago />`],
    run.conversation && ["About", html`<${Subject} conversation=${run.conversation} seat=${run.handle} />`],
    run.turn_id && ["Turn", html`<a href=${href("turns", run.turn_id)}>Open</a>`],
    run.not_notified && ["Not notified", html`<${Prose} text=${run.not_notified} />`],
  ];
  return html`<${Card} class="waiting" title=${titleOf(run ?? row)}>
    <${Loaded} of=${shown}>
      ${() => html`<${Request} run=${run} /><${Facts} items=${facts} /><${Answers} run=${run} />`}
    <//>
  <//>`;
}

const TONES = new Map([
  ["asking", "warn"],
  ["completed", "good"],
  ["failed", "bad"],
]);

const COLUMNS = [
  { title: "Since", class: "time", minor: true, cell: (row) => html`<${Time} at=${row.since} />` },
  { title: "Agent", width: "8rem", cell: (row) => html`<${SeatLink} handle=${row.handle} />` },
  {
    title: "State",
    width: "7rem",
    cell: (row) =>
      row.state === "asking"
        ? html`<a href=${href("approvals", { run: row.run_id })}>answer</a>`
        : html`<${Badge} tone=${TONES.get(row.state) ?? "info"}>${row.state}<//>`,
  },
  { title: "Text", cell: (row) => html`<span title=${row.text}>${withNames(row.text)}</span>` },
  { title: "Run", width: "12rem", minor: true, class: "mono muted", cell: (row) => row.run_id },
];

function Runs({ rows }) {
  const oldestFirst = rows.toSorted((a, b) => Date.parse(a.since) - Date.parse(b.since));
  const waiting = oldestFirst.filter((row) => row.state === "asking");
  const others = oldestFirst.filter((row) => row.state !== "asking").reverse();
  const table = (title, some) =>
    some.length > 0 &&
    html`<${Card} title=${title}>
      <${Table} label=${title} columns=${COLUMNS} rows=${some} windowed />
    <//>`;
  const card = (row) =>
    html`<${Waiting} key="${row.handle} ${row.run_id} ${row.since}" row=${row} />`;
  return html`${!waiting.length &&
    html`<${Card}>
      <${Empty} title="Nothing waits for a person">
        Tool calls that need an approval and the questions of agents appear here.
      <//>
    <//>`}
    ${waiting.slice(0, AT_ONCE).map(card)} ${table("Also waiting", waiting.slice(AT_ONCE))}
    ${table("Answered, and other runs", others)}`;
}

export default function Approvals({ query }) {
  const runs = useGet("/runs", { handle: query.seat }, { every: EVERY_S });
  const wanted = (row) => !query.run || row.run_id === query.run;
  return html`<${Page}
    title="Approvals"
    about="What waits for a person, the oldest first."
    coverage=${coverage.use()}
  >
    ${(query.seat || query.run) && html`<${Filters}><${Chips} names=${["seat", "run"]} /><//>`}
    <${Loaded} of=${runs}>${({ rows }) => html`<${Runs} rows=${rows.filter(wanted)} />`}<//>
  <//>`;
}
