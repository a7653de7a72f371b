// Builds the tree of a trace from its events. No I/O.
//
// A step is a webhook, a notification, an attempt of a turn, a phase, a model round, a tool call,
// an ask or another event. Times are milliseconds since the epoch; `end` is null for an instant.

import { groupBy } from "../../lib.js";
import { href } from "../../router.js";
import { toolName, word } from "../../words.js";
import { textOf, tokensOf } from "../parts/bits.js";

/** Events that end or describe another step, and so have no line of their own. */
const FOLDED = new Set([
  "agent_turn_completed",
  "turn_completed",
  "prompt.size",
  "a2a_message_sent",
  "a2a_channel_closed",
]);

const time = (at) => new Date(at).getTime();
const listOf = (value) => (Array.isArray(value) ? value.filter(Boolean) : []);
const joined = (...parts) => parts.map(textOf).filter(Boolean).join(" · ");

/** A round or a tool call. One without a start is placed at the start of its phase. */
function call(item, phaseStart, fields) {
  const start = time(item.started_at ?? NaN) || phaseStart;
  return { start, end: start + (Number(item.ms) || 0), children: [], ...fields };
}

function phase({ row, event }) {
  const start = time(event.started_at ?? NaN) || time(row.at);
  const rounds = listOf(event.rounds).map((round, index) =>
    call(round, start, {
      key: `${row.id} round ${index}`,
      order: index,
      kind: "chat",
      name: textOf(round.model),
      note: word("event", textOf(round.error_kind || round.stop_reason)),
      tokens: tokensOf(round),
      failed: Boolean(round.error_kind),
    }),
  );
  const tools = listOf(event.tool_calls).map((tool, index) =>
    call(tool, start, {
      key: `${row.id} tool ${index}`,
      order: tool.round - 0.5,
      kind: "tool",
      name: toolName(textOf(tool.name)),
      failed: tool.failed === true,
    }),
  );
  return {
    kind: "phase",
    name: textOf(event.phase ?? event.purpose),
    note: joined(event.error_kind, event.reason),
    start,
    end: start + (Number(event.duration_s) || 0) * 1000,
    tokens: tokensOf(event.spend),
    children: [...rounds, ...tools].sort((a, b) => a.order - b.order),
  };
}

function turn({ row, event }, related) {
  const ends = related(`turn ${row.turn_id}`, "agent_turn_completed");
  const ended = ends.find((end) => end.row.parent_span_id === row.span_id);
  const attempt = event.resumed ? "resumed" : event.attempt > 1 && `attempt ${event.attempt}`;
  const outcome = ended ? word("outcome", ended.event.outcome) : "no end recorded";
  return {
    kind: "turn",
    name: row.seat,
    note: joined(attempt || "", outcome, ended?.event.reason || ended?.event.answer),
    link: href("turns", row.turn_id),
    end: ended ? time(ended.row.at) : null,
    open: !ended,
    failed: ended?.row.failed,
  };
}

function ask({ event }, related) {
  const channel = `channel ${textOf(event.channel_id)}`;
  const messages = related(channel, "a2a_message_sent");
  const [closed] = related(channel, "a2a_channel_closed");
  const question = messages.find((message) => message.event.sender === event.requester);
  return {
    kind: "ask",
    name: textOf(event.target),
    note: joined(closed?.event.reason, question?.event.text),
    link: href("asks", { channel: textOf(event.channel_id) }),
    end: closed ? time(closed.row.at) : null,
    open: !closed,
    failed: Boolean(closed?.event.reason),
    answeredIn: closed?.row.turn_id,
  };
}

/** A change in the company's own tracker or pages arrives like a webhook, but is none. */
function delivery({ row, event }) {
  if (!["tracker", "pages"].includes(row.source)) {
    return { kind: "webhook", name: row.source, note: textOf(event.event) };
  }
  return { kind: "change", name: `in the ${row.source}`, note: word("event", textOf(event.event)) };
}

function notification({ row, event }) {
  const note = joined(word("event", textOf(event.why)), event.notification?.subject);
  return { kind: "notification", name: `to ${row.seat}`, note };
}

/** @type {[type: string, build: (entry: Json, related: Json) => object][]} */
const KINDS = [
  ["agent_turn_started", turn],
  ["agent_phase_completed", phase],
  ["auxiliary_spend", phase],
  ["a2a_channel_opened", ask],
  ["external_notification", notification],
  [
    "agent_phase_started",
    ({ event }) => ({ kind: "phase", name: textOf(event.phase), open: true }),
  ],
  [
    "inbound_delivery",
    delivery,
  ],
  [
    "task_assigned",
    ({ row, event }) => ({ kind: "task", name: `to ${row.seat}`, note: textOf(event.text) }),
  ],
];
const BUILDERS = new Map(KINDS);

function stepsOf(events) {
  const subject = ({ row, event }) =>
    event.channel_id ? `channel ${textOf(event.channel_id)}` : `turn ${row.turn_id}`;
  const groups = groupBy(events, (one) => `${subject(one)} ${one.row.type}`);
  const related = (of, type) => groups.get(`${of} ${type}`) ?? [];
  const completed = events.filter(({ row }) => row.type === "agent_phase_completed");
  const ended = new Set(completed.map(({ row }) => row.span_id));
  const folded = ({ row }) =>
    FOLDED.has(row.type) || (row.type === "agent_phase_started" && ended.has(row.span_id));
  return events
    .filter((one) => !folded(one))
    .map((one) => ({
      ...one,
      key: one.row.id,
      kind: "event",
      name: word("event", one.row.type),
      note: one.row.summary,
      link: href("events", one.row.id),
      start: time(one.row.at),
      end: null,
      failed: one.row.failed,
      children: [],
      ...BUILDERS.get(one.row.type)?.(one, related),
    }));
}

/** Find the parent of a step whose parent span has no event in the record. */
function likelyParent(step, earlier) {
  const { row, event } = step;
  const ownTurn = (other) => other.kind === "turn" && other.row.turn_id === row.turn_id;
  if (step.kind !== "turn") return row.turn_id ? earlier.findLast(ownTurn) : undefined;
  // The messages that carry a question and its answer into inboxes are not recorded.
  const asks = earlier.filter((other) => other.kind === "ask");
  const between = (asker, target) =>
    asks.findLast((one) => one.event.requester === asker && one.event.target === target);
  return (
    asks.find((one) => one.answeredIn === row.turn_id) ??
    earlier.findLast(ownTurn)?.parent ??
    (event.woken_as === "a2a_request" ? between(event.woken_by, row.seat) : undefined) ??
    (event.woken_as === "a2a_message" ? between(row.seat, event.woken_by) : undefined)
  );
}

function attach(steps) {
  const bySpan = new Map(steps.map((step) => [step.row.span_id, step]));
  // The span of a webhook's request has no event. Its delivery stands in for it.
  for (const step of steps.filter(({ kind }) => kind === "webhook")) {
    if (!bySpan.has(step.row.parent_span_id)) bySpan.set(step.row.parent_span_id, step);
  }
  bySpan.delete("");
  for (const [index, step] of steps.entries()) {
    const parent = bySpan.get(step.row.parent_span_id) ?? likelyParent(step, steps.slice(0, index));
    // Senders choose span ids, so they may form a cycle.
    if (!parent || [parent, ...ancestors(parent)].includes(step)) continue;
    step.parent = parent;
    parent.children.push(step);
  }
}

function finish(step) {
  if (step.kind === "webhook") {
    // A delivery is recorded after its routing; its notifications have the time of its arrival.
    const arrived = Math.min(...step.children.map((child) => child.start));
    if (arrived < step.start) Object.assign(step, { start: arrived, end: step.start });
  }
  if (step.kind === "turn") {
    const phases = step.children.filter((child) => child.kind === "phase");
    step.tokens = phases.reduce((sum, one) => sum + (one.tokens ?? 0), 0);
    const [only] = phases;
    if (phases.length === 1 && only.children.length && !only.failed) {
      step.children = [...only.children, ...step.children.filter((child) => child !== only)];
    }
  }
  step.children.sort((a, b) => a.start - b.start);
  for (const child of step.children) child.parent = step;
  step.children.forEach(finish);
}

export function ancestors(step) {
  const found = [];
  for (let one = step.parent; one; one = one.parent) found.push(one);
  return found;
}

/** Return the roots of the tree. `details` are `{row, event}`; `event` may be null. */
export function treeOf(details) {
  const events = details.map(({ row, event }) => ({ row, event: event ?? {} }));
  const steps = stepsOf(events).sort((a, b) => a.start - b.start);
  attach(steps);
  const roots = steps.filter((step) => !step.parent);
  roots.forEach(finish);
  return roots;
}

/** Keep the attempts of one turn, what led to them and what they caused. */
export function around(steps, turnId) {
  return steps.flatMap((step) => {
    if (step.kind === "turn" && step.row.turn_id === turnId) return [step];
    const children = around(step.children, turnId);
    return children.length ? [{ ...step, children }] : [];
  });
}

/** List the steps in reading order with their depth, without those below a `closed` key. */
export function lines(steps, closed = new Set(), depth = 0) {
  return steps.flatMap((step) => [
    { step, depth },
    ...(closed.has(step.key) ? [] : lines(step.children, closed, depth + 1)),
  ]);
}
