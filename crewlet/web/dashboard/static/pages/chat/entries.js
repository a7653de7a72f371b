// Turns the record of a chat into the list that its thread shows. No I/O.

import { groupBy } from "../../lib.js";
import { withoutRetries } from "../activity/turns-table.js";
import { isOpen } from "./history.js";

const LAST = Number.MAX_SAFE_INTEGER;

const startOf = (turn) => Date.parse(turn.started_at);

/** A question that is asked again has the same id. */
export const identity = ({ handle, id, since }) => `${handle} ${id} ${Date.parse(since)}`;

/** The requests to a person that have ended: each `question` with a person's answer as `text`, or
 *  else with the node's `outcome`. `answers` are this tab's, which the record has a moment later. */
export function settledOf(events, answers) {
  const open = new Map();
  const inOrder = events.toSorted((a, b) => Date.parse(a.row.at) - Date.parse(b.row.at));
  const recorded = inOrder.flatMap(({ row, event }) => {
    const run = `${row.seat} ${event.run_id}`;
    if (row.type === "sandbox_clarification_requested") {
      const asked = { handle: row.seat, id: event.run_id, since: row.at, turn_id: row.turn_id };
      open.set(run, { ...asked, text: event.question });
    }
    const question = row.type === "sandbox_run_completed" && !event.erased && open.get(run);
    if (!question) return [];
    // The node keeps only the words behind a yes or a no, so its own sentence tells such an answer.
    const isWhole = event.words && event.text.endsWith(`: ${event.words}`);
    const text = isWhole && question.id.startsWith("question-") && event.words;
    return { question, at: row.at, by: event.words_by, text, outcome: event.text };
  });
  return new Map([...answers, ...recorded].map((one) => [identity(one.question), one]));
}

/** A message stands before its first turn, and not before those that it has waited behind.
 *  `turns` are the newest first. */
function messageEntries(exchanges, turns) {
  const byTurn = groupBy(exchanges, (one) => one.turn_id || one.event_id);
  return exchanges.flatMap((exchange) => {
    const { event_id: id, turn_id: turnId, outcome } = exchange;
    const at = Date.parse(exchange.at);
    const message = { kind: "message", key: id, at, exchange };
    const isOwn = (turn) => turn.id === turnId;
    const isTry = (turn) => startOf(turn) >= at && !byTurn.has(turn.id);
    // A dead letter names no turn, so its tries are all that it has.
    const hasTurn = outcome === "dead_letter" ? (turn) => turn.failed && isTry(turn) : isOwn;
    if (turns.some(hasTurn)) {
      return { ...message, at: startOf(turns.findLast((turn) => isOwn(turn) || isTry(turn))) };
    }
    if (isOpen(exchange)) return turnId ? message : { ...message, at: LAST, isQueued: true };
    // Messages that were read together have one ending.
    const together = byTurn.get(turnId || id);
    if (together.at(-1) !== exchange) return message;
    return [message, { kind: "ending", key: `end ${id}`, at, exchanges: together }];
  });
}

/** Returns entries with a `kind`, a `key` and their time `at`, in order.
 *
 *  `settled` is the result of `settledOf`, and `requests` are the open ones. Nothing from before
 *  the first message is listed: it is erased, or belongs to messages that are not shown yet. */
export function entriesOf(record, settled, requests) {
  const since = record.exchanges.length ? Date.parse(record.exchanges[0].at) : LAST;
  // A message that was taken as the answer to a question is shown with that question.
  const exchanges = record.exchanges.filter((one) => one.state !== "done" || one.turn_id || one.answer);
  const byTurn = groupBy(exchanges, (one) => one.turn_id);
  const shown = record.turns.filter((turn) => byTurn.has(turn.id) || startOf(turn) >= since);
  const turns = withoutRetries(shown.toSorted((a, b) => startOf(b) - startOf(a)));
  // A resumed turn keeps its place, so the requests that it has settled stand just before it.
  const placed = [...settled].map(([key, request]) => {
    const turn = turns.find(({ id }) => id === request.question.turn_id);
    const at = turn ? startOf(turn) : Date.parse(request.question.since);
    return (turn || at >= since) && { kind: "settled", key, at, request };
  });
  const turnEntry = (turn, index) => ({
    kind: "turn",
    key: turn.series,
    at: startOf(turn),
    turn,
    exchanges: byTurn.get(turn.id) ?? [],
    isLatest: index === 0,
  });
  return [
    ...requests.map((row) => ({ kind: "request", key: row.id, at: LAST, row })),
    ...messageEntries(exchanges, turns),
    ...placed.filter(Boolean),
    ...turns.map(turnEntry),
  ].sort((a, b) => a.at - b.at);
}
