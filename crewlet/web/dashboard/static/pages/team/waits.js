// What an agent's code waits for in the middle of a task, and the form that sends it a signal.

import { get, useGet, useLoad, useOperator } from "../../api.js";
import { Confirm, Failure, Rows, Section, SelectField, TextField, Time, notify } from "../../components.js";
import { ActButton } from "../../components.js";
import { html, useState } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { useRemembered } from "../../visits.js";
import { textOf } from "../parts/bits.js";

const REFRESH = { every: 5 };
const SHOWN = 10;
const MOST = 1000;
const TEXTS = 200;
const TEXT_CHARS = 120;
const VALUE_BYTES = 2 ** 20;

const KINDS = [["text", "Text"], ["true", "Yes"], ["false", "No"], ["json", "A number, or data as JSON"]];
const KIND_HINT = "Choose the kind that the code expects. Yes and No need no text, and send true and false.";
const VALUE_HINT = "Type the exact words or number that the code expects. It cannot be empty.";

function valueOf({ kind, value }) {
  if (kind === "text") return value;
  const wrong = (why) => Object.assign(new Error(why), { details: { field: "value" } });
  let parsed;
  try {
    parsed = JSON.parse(kind === "json" ? value : kind);
  } catch {
    throw wrong('This is not JSON. Write a number, or such as {"approved": true}, or choose Text.');
  }
  if (parsed === null) throw wrong("The answer cannot be null.");
  return parsed;
}

/** It stays open when the wait ends meanwhile, and the node then says why it takes no signal. */
function SignalForm({ handle, id, text, name, onClose }) {
  async function run(values, { act }) {
    const [{ note }] = await act("task.signal", { handle, id, name, value: valueOf(values) });
    if (note) throw new Error(`Not sent: ${note}`);
  }
  return html`<${Confirm} title="Give the answer “${name}”" draft="signal ${handle} ${id} ${name}"
    label="Send" initial=${{ kind: "text" }} run=${run} onClose=${onClose}
    onDone=${() => notify(`${nameOf(handle)} has your answer`)}>
    ${({ values }) => html`<p>
        ${nameOf(handle)} cannot finish its work on${" "}
        ${text ? html`“<bdi>${text}</bdi>”` : html`<bdi>${id}</bdi>`} while it waits for this answer. Its code has
        named the answer “<bdi>${name}</bdi>”, but gives no question to show here.
      </p>
      <p class="banner">
        If you do not know the question, click Cancel: nothing is sent, and the work keeps waiting. Then ask the person
        who wrote the code of ${nameOf(handle)} what the signal “<bdi>${name}</bdi>” of <bdi>${id}</bdi> expects.
      </p>
      <${SelectField} label="Kind of answer" name="kind" options=${KINDS} hint=${KIND_HINT} />
      ${["text", "json"].includes(values.kind) &&
      html`<${TextField} label="Your answer" name="value" rows=${2} required maxbytes=${VALUE_BYTES}
        hint=${VALUE_HINT} />`}
      <p>
        Send ends this wait and gives your answer to the code, which decides what happens next, also after a No. Only
        the first answer counts, and you cannot take it back.
      </p>`}
  <//>`;
}

function Wait({ wait: { kind, name, until, colleagues }, onSignal }) {
  const time = until && html`<${Time} at=${until} short />`;
  const text = {
    signal: html`Waits for an answer named “<bdi>${name}</bdi>”, which you or a program can give. A chat message does
      not count as that answer. The agent's code gives no question to show here: if you do not know it, ask the person
      who wrote that code.
      ${time && html` If no answer comes by ${time}, the wait ends, and the code decides what to do without one.`}`,
    sleep: html`Waits until ${time}, and then goes on by itself`,
    consult: `Waits for an answer from ${colleagues.map(nameOf).join(", ")}`,
  }[kind];
  return html`<p class="wait">
    <span>${text}</span>
    ${useOperator() && kind === "signal" &&
    html`<button type="button" aria-label="Give the answer ${name}" onClick=${() => onSignal(name)}>
      Give the answer…
    </button>`}
  </p>`;
}

/** A status has no text, so the start of each is looked up among the agent's latest messages. */
async function readTexts(seat) {
  const { rows } = await get("/events/details", { seat, type: "task_assigned", limit: TEXTS });
  const sent = rows.map(({ event }) => event).filter((event) => event?.payload?.task_id).toReversed();
  return new Map(sent.map(({ payload, text }) => [payload.task_id, textOf(text).slice(0, TEXT_CHARS)]));
}

/** For an agent's waiting `tasks`, returns their `texts` by id, `waitsOf(task)`, which draws the
 *  waits of one, and the `form` that a wait has opened. */
function useWaits(seat, tasks) {
  const [open, setOpen] = useState(null);
  const options = { variant: tasks.map(({ id }) => id).join(), final: true };
  const texts = useLoad(tasks.length > 0 && seat, readTexts, options).data ?? new Map();
  const waitsOf = ({ handle, id, waits }) => waits.map((wait) =>
    html`<${Wait} key=${wait.name} wait=${wait} onSignal=${(name) => setOpen({ handle, id, name })} />`);
  const form = open && html`<${SignalForm} ...${open} text=${texts.get(open.id)} onClose=${() => setOpen(null)} />`;
  return { texts, waitsOf, form };
}

/** The waits of the one task `id`. */
export function TaskWaits({ handle, id }) {
  const { data, error, reload } = useGet(`/tasks/${encodeURIComponent(handle)}`, { id }, REFRESH);
  const { waitsOf, form } = useWaits(handle, data?.rows ?? []);
  return html`<div><${Failure} error=${error} retry=${reload} />${data?.rows.map(waitsOf)}${form}</div>`;
}

/** The agent's tasks that wait. Only one with an id is listed. */
export function WaitingTasks({ handle }) {
  const [limit, setLimit] = useRemembered("waiting", SHOWN);
  const { data, error, reload } = useGet("/tasks", { handle, state: "running", limit }, REFRESH);
  const rows = data?.rows.filter(({ waits }) => waits.length) ?? [];
  const { texts, waitsOf, form } = useWaits(handle, rows);
  const isCut = data?.rows.length === limit;
  const more = isCut && limit < MOST &&
    html`<button type="button" class="link" onClick=${() => setLimit(limit * 10)}>Show more</button>`;
  const row = (task) => html`<li class="row waiting-task" key=${task.id}>
    <div class="grow">
      <b><bdi>${texts.get(task.id)}</bdi></b> <bdi class="muted">${task.id}</bdi>${waitsOf(task)}
    </div>
    <${ActButton} verb="task.cancel" args=${{ handle, id: task.id }} label="Cancel the work…" danger
      form=${{ label: "Cancel the work" }}
      name="Cancel the work on ${task.id}" confirm="Cancel the work on ${task.id}?"
      done=${([{ note }]) => note || "It is cancelled"}>
      <p>
        ${nameOf(handle)} stops waiting and gives no answer. What it has done so far stays done, unless its code has
        a way to undo that step.
      </p>
    <//>
  </li>`;
  return html`<${Failure} error=${error} retry=${reload} />
    ${(rows.length > 0 || more) &&
    html`<${Section} title="Begun and waiting" count="${rows.length}${isCut ? "+" : ""}" actions=${more}>
      <${Rows} label="Begun and waiting">${rows.map(row)}<//>
    <//>`}
    ${form}`;
}
