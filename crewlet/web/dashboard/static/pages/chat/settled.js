// What a chat's agents have asked a person, and how each request ended.

import { get, useLoad } from "../../api.js";
import { Prose } from "../../components.js";
import { Markdown } from "../../components/markdown.js";
import { html } from "../../lib.js";
import { Said } from "../parts/bits.js";
import { Change, Message, Typed } from "../parts/thread.js";

const ASKED = "sandbox_clarification_requested";
const EVENTS = 500;
const EVERY_S = 30;

/** A question that is asked again has the same id. */
export const identity = ({ handle, id, since }) => `${handle} ${id} ${Date.parse(since)}`;

/** A colleague's turn is in no conversation, but it has the trace of the turn that asked. */
async function readSettled(conversation, traces) {
  const found = new Map();
  for (const filter of [{ conversation }, ...traces.map((trace) => ({ trace }))]) {
    const { rows } = await get("/events/details", { ...filter, type: "sandbox_*", limit: EVENTS });
    for (const one of rows) if (one.event) found.set(one.row.id, one);
  }
  const events = [...found.values()].sort((a, b) => Date.parse(a.row.at) - Date.parse(b.row.at));
  const open = new Map();
  return events.flatMap(({ row, event }) => {
    const run = `${row.seat} ${event.run_id}`;
    if (row.type === ASKED) {
      const asked = { handle: row.seat, id: event.run_id, since: row.at, turn_id: row.turn_id };
      open.set(run, { ...asked, text: event.question });
    }
    const question = row.type === "sandbox_run_completed" && open.get(run);
    if (!question) return [];
    // The node keeps only the words behind a yes or a no, so its own sentence tells such an answer.
    const isWhole = event.words && event.text.endsWith(`: ${event.words}`);
    const text = isWhole && question.id.startsWith("question-") && event.words;
    return { question, at: row.at, by: event.words_by, text, outcome: event.text };
  });
}

/** `turns` are the newest first. `news` changes when a request may have ended. */
export function useSettled(conversation, turns, news) {
  const withColleagues = turns.filter((turn, at) => !at || turn.woken_as === "a2a_message");
  const traces = [...new Set(withColleagues.map((turn) => turn.trace_id))];
  const variant = `${news} ${traces} ${turns[0]?.ended_at}`;
  const load = () => readSettled(conversation, traces);
  return useLoad(turns.length > 0 && conversation, load, { every: EVERY_S, variant });
}

/** A request with a person's answer as `text`, or else with the node's `outcome`. */
export function Settled({ question: { handle, id, since, text: asked }, by, at, text, outcome }) {
  const isCall = id.startsWith("approval-");
  const end = text
    ? html`<${Message} by=${by} at=${at} about=" answered"><${Typed} text=${text} /><//>`
    : html`<${Change} at=${at}><${Prose} text=${outcome} /><//>`;
  return html`<${Message} by=${handle} at=${since} about=${isCall ? " asked for approval" : " asked"}>
      <${isCall ? Said : Markdown} text=${asked} />
    <//>
    ${end}`;
}
