// One turn: its result, its transcript, its handler's steps, and its input and answer.

import { useGet, useOperator } from "../../api.js";
import { Card, Empty, Facts, Json, Loaded, Page, Person, Prose, Table, Tabs, Time } from "../../components.js";
import { duration, number } from "../../format.js";
import { html, useEffect, useState } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { href } from "../../router.js";
import { capital, word } from "../../words.js";
import { Fold } from "../inbox/requests.js";
import { NotHere, Said, costOf, subjectFact } from "../parts/bits.js";
import { StopButton } from "../parts/thread.js";
import { TurnLessons } from "../team/lessons.js";
import { TaskWaits } from "../team/waits.js";
import { Transcript, WorkLine } from "./transcript.js";
import { Outcome, wokenBy } from "./turns-table.js";

const RUNNING_EVERY_S = 3;

const cachedShare = (spend) => Math.floor((100 * spend.cached_tokens) / spend.input_tokens);

/** With `hasWaits`, the steps say what the turn waits for. */
function Summary({ turn, traceback, hasWaits }) {
  const facts = [
    ["Outcome", html`<${Outcome} outcome=${turn.outcome} failed=${turn.failed} />`],
    ["Agent", html`<${Person} handle=${turn.seat} />`],
    ["Started", html`<${Time} at=${turn.started_at} />`],
    turn.duration_s !== null && ["Took", duration(turn.duration_s)],
    turn.duration_s - turn.worked_s >= 1 && ["Worked for", duration(turn.worked_s)],
    turn.attempts > 1 && ["Tries", number(turn.attempts)],
    turn.tokens > 0 && ["Tokens", number(turn.tokens)],
    ["Cost", costOf(turn.spend)],
    turn.spend.cached_tokens > 0 && ["From the cache", `${cachedShare(turn.spend)} % of the input`],
    ["Started by", wokenBy(turn)],
    turn.conversation &&
      ["Conversation", html`<a href=${href("conversations", turn.conversation)}>The whole conversation</a>`],
    subjectFact(turn.work_item, turn.conversation),
  ];
  return html`<${Card}>
    <${Facts} items=${facts} />
    ${turn.outcome === "running" &&
    html`<p class="muted small">
      Stop lets a call or a step that is under way finish, and begins no further one. It undoes nothing, and
      the agent does not go on unless it is asked again.
    </p>`}
    ${turn.reason && !hasWaits &&
    html`<div class="banner ${turn.failed ? "bad" : "warn"}">
      <${turn.failed ? Said : Prose} text=${turn.reason} />
    </div>`}
    ${traceback && html`<${Fold} class="details" head="Traceback"><${Json} value=${traceback} /><//>`}
  <//>`;
}

/** What a finished wait or call is called, beside a plain step. */
const KINDS = {
  error: "failed",
  undo: "undone",
  signal: "signal received",
  timeout: "no signal in time",
  sleep: "waited",
  answer: "a colleague has answered",
};

/** What a running turn does now. Only its node knows, and tells it with the transcript. */
function useProgress({ id, seat, outcome }) {
  const path = useOperator() && outcome === "running" && `/turns/${encodeURIComponent(id)}/transcript`;
  const query = { seat, after: Number.MAX_SAFE_INTEGER };
  return useGet(path || null, query, { every: RUNNING_EVERY_S }).data?.rows[0].progress;
}

const waitingOf = ({ summary, input }) => (summary.outcome === "suspend" ? input.filter((one) => one.task_id) : []);

/** The steps of the turn's tasks. Their values may hold secrets, so the node shows none. */
function Steps({ turn }) {
  const { steps = [], summary } = turn;
  const progress = useProgress(summary);
  const waiting = waitingOf(turn);
  const ranIn = ({ turn_id: id }) =>
    id === summary.id ? "This turn" : id && html`<a href=${href("turns", id)}>Another turn</a>`;
  const named = ({ name, kind }) =>
    html`<bdi>${name}</bdi>${KINDS[kind] && html` <span class="muted">${KINDS[kind]}</span>`}`;
  const columns = [
    { title: "Step", cell: named },
    { title: "Started", cell: (step) => html`<${Time} at=${step.started_at} />` },
    { title: "Took", number: true, cell: (step) => duration(step.duration_s) },
    { title: "Ran in", cell: ranIn },
  ];
  if (!steps.length && !progress && !waiting.length) return null;
  return html`<${Card} title="Steps">
    ${steps.length > 0 && html`<${Table} label="Steps" columns=${columns} rows=${steps} />`}
    ${progress && html`<p class="status info busy" role="status"><bdi>Now: ${progress}</bdi></p>`}
    ${waiting.map(({ task_id: id }) => html`<${TaskWaits} key=${id} handle=${summary.seat} id=${id} />`)}
  <//>`;
}

function Input({ turn }) {
  if (!turn.input.length) {
    return html`<${Empty}>The message that started this turn is no longer stored.<//>`;
  }
  return turn.input.map(
    ({ row, text }) =>
      html`<div class="message">
        <p class="muted">
          <${Time} at=${row.at} /> <a href=${href("events", row.id)}>${capital(word("event", row.type))}</a>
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

const TABS = { input: "Input", answer: "Answer" };

function Details({ turn, tab }) {
  return html`<${Summary} turn=${turn.summary} traceback=${turn.traceback} hasWaits=${waitingOf(turn).length > 0} />
    ${useOperator() &&
    html`<${Card} title="Transcript"><${Transcript} turn=${turn.summary} whole /><//>`}
    <${TurnLessons} turn=${turn} />
    <${Steps} turn=${turn} />
    <${Card}><${Tabs} tabs=${TABS} /><${tab === "answer" ? Answer : Input} turn=${turn} /><//>`;
}

/** Reads a turn, and again `every` few seconds until it has ended. */
export function useTurn(id) {
  const [every, setEvery] = useState(0);
  const turn = useGet(`/turns/${encodeURIComponent(id)}`, null, { every });
  const isOpen = ["running", "suspend"].includes(turn.data?.summary?.outcome);
  useEffect(() => setEvery(isOpen ? RUNNING_EVERY_S : 0), [isOpen]);
  return { turn, every };
}

export default function Turn({ params: { id }, query }) {
  const { turn } = useTurn(id);
  const summary = turn.data?.summary;
  const actions = html`${summary?.outcome === "running" && html`<${StopButton} turn=${summary} />`}
    <a class="button" href=${href("turns", id, "trace")}>Technical details</a>`;
  return html`<${Page} title=${summary ? `Turn of ${nameOf(summary.seat)}` : "Turn"} actions=${actions}
    about="What an agent did, from reading a message to its answer." coverage=${turn.data?.coverage}>
    <${Loaded} of=${turn}>
      ${(data) => (summary ? html`<${Details} turn=${data} tab=${query.tab} />` : html`<${NotHere} noun="turn" />`)}
    <//>
  <//>`;
}
