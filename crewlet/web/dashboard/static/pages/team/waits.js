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

const KINDS = [["text", "Text"], ["true", "Yes (true)"], ["false", "No (false)"], ["json", "A number, or other JSON"]];

function valueOf({ kind, value }) {
  if (kind === "text") return value;
  const wrong = (why) => Object.assign(new Error(why), { details: { field: "value" } });
  let parsed;
  try {
    parsed = JSON.parse(kind === "json" ? value : kind);
  } catch {
    throw wrong('This is not JSON. Write a number, or such as {"approved": true}, or choose Text.');
  }
  if (parsed === null) throw wrong("A signal cannot be null.");
  return parsed;
}

/** It stays open when the wait ends meanwhile, and the node then says why it takes no signal. */
function SignalForm({ handle, id, text, name, onClose }) {
  async function run(values, { act }) {
    const [{ note }] = await act("task.signal", { handle, id, name, value: valueOf(values) });
    if (note) throw new Error(`Not sent: ${note}`);
  }
  return html`<${Confirm} title="Send the signal “${name}”" draft="signal ${handle} ${id} ${name}"
    label="Send" initial=${{ kind: "text" }} run=${run} onClose=${onClose}
    onDone=${() => notify(`${nameOf(handle)} has the signal, and goes on`)}>
    ${({ values }) => html`<p>
        ${nameOf(handle)} waits for this answer in the middle of its work on${" "}
        ${text ? html`“<bdi>${text}</bdi>” (<bdi>${id}</bdi>)` : html`<bdi>${id}</bdi>`}.
        It goes on as soon as you send it. You can answer only once, and cannot take it back.
      </p>
      <p class="banner">
        Send it only if you were told what “<bdi>${name}</bdi>” asks and how to answer it. Otherwise click Cancel:
        the work just goes on waiting, and the developer of ${nameOf(handle)} knows who answers.
      </p>
      <${SelectField} label="Kind of answer" name="kind" options=${KINDS} />
      ${["text", "json"].includes(values.kind) &&
      html`<${TextField} label="Your answer" name="value" rows=${2} required maxbytes=${VALUE_BYTES} />`}`}
  <//>`;
}

function Wait({ wait: { kind, name, until, colleagues }, onSignal }) {
  const time = until && html`<${Time} at=${until} short />`;
  const text = {
    signal: html`Waits for the signal “<bdi>${name}</bdi>”: an answer that the agent's code needs to go on. The code
      gives only this name and no question, and your inbox does not ask for it. Ask the agent's developer whether you or
      a program should send it.
      ${time && html` It waits until ${time} at most, and then does what its developer has set for that case.`}`,
    sleep: html`Waits until ${time}, and then goes on by itself`,
    consult: `Waits for an answer from ${colleagues.map(nameOf).join(", ")}`,
  }[kind];
  return html`<p class="wait">
    <span>${text}</span>
    ${useOperator() && kind === "signal" &&
    html`<button type="button" aria-label="Send the signal ${name}" onClick=${() => onSignal(name)}>
      Send the signal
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
