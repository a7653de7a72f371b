// What an agent's code waits for in the middle of a task, and the form that sends it a signal.

import { useGet, useOperator } from "../../api.js";
import { Confirm, Failure, Rows, Section, SelectField, TextField, Time, notify } from "../../components.js";
import { ActButton } from "../../components.js";
import { html, useState } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { useRemembered } from "../../visits.js";

const REFRESH = { every: 5 };
const SHOWN = 10;
const MOST = 1000;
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
function SignalForm({ handle, id, name, onClose }) {
  async function run(values, { act }) {
    const [{ note }] = await act("task.signal", { handle, id, name, value: valueOf(values) });
    if (note) throw new Error(`Not sent: ${note}`);
  }
  return html`<${Confirm} title="Send the signal “${name}”" draft="signal ${handle} ${id} ${name}"
    label="Send" initial=${{ kind: "text" }} run=${run} onClose=${onClose}
    onDone=${() => notify(`${nameOf(handle)} has the signal, and goes on`)}>
    ${({ values }) => html`<p>
        ${nameOf(handle)} goes on with <bdi>${id}</bdi> as soon as it has this value. Only the first signal
        counts, and it cannot be taken back.
      </p>
      <${SelectField} label="Kind of value" name="kind" options=${KINDS}
        hint="The agent's code decides which kind it expects." />
      ${["text", "json"].includes(values.kind) &&
      html`<${TextField} label="Value" name="value" rows=${2} required maxbytes=${VALUE_BYTES} />`}`}
  <//>`;
}

function Wait({ wait: { kind, name, until, colleagues }, onSignal }) {
  const time = until && html`<${Time} at=${until} short />`;
  const text = {
    signal: html`Waits for the signal “<bdi>${name}</bdi>”${time && html`, at most until ${time}`}`,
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

/** Returns `waitsOf(status)`, which draws a task's waits, and the `form` that one of them has opened. */
function useWaits() {
  const [open, setOpen] = useState(null);
  const waitsOf = ({ handle, id, waits }) => waits.map((wait) =>
    html`<${Wait} key=${wait.name} wait=${wait} onSignal=${(name) => setOpen({ handle, id, name })} />`);
  return { waitsOf, form: open && html`<${SignalForm} ...${open} onClose=${() => setOpen(null)} />` };
}

/** The waits of the one task `id`. */
export function TaskWaits({ handle, id }) {
  const { data, error, reload } = useGet(`/tasks/${encodeURIComponent(handle)}`, { id }, REFRESH);
  const { waitsOf, form } = useWaits();
  return html`<div><${Failure} error=${error} retry=${reload} />${data?.rows.map(waitsOf)}${form}</div>`;
}

/** The agent's tasks that wait. Each is known by the name that its sender gave it. */
export function WaitingTasks({ handle }) {
  const [limit, setLimit] = useRemembered("waiting", SHOWN);
  const { data, error, reload } = useGet("/tasks", { handle, state: "running", limit }, REFRESH);
  const { waitsOf, form } = useWaits();
  const rows = data?.rows.filter(({ waits }) => waits.length) ?? [];
  const isCut = data?.rows.length === limit;
  const more = isCut && limit < MOST &&
    html`<button type="button" class="link" onClick=${() => setLimit(limit * 10)}>Show more</button>`;
  const row = (task) => html`<li class="row" key=${task.id}>
    <div class="grow"><b><bdi>${task.id}</bdi></b>${waitsOf(task)}</div>
    <${ActButton} verb="task.cancel" args=${{ handle, id: task.id }} label="Cancel the work" danger
      name="Cancel the work on ${task.id}" confirm="Cancel the work on ${task.id}?"
      done=${([{ note }]) => note || "It is cancelled"}>
      <p>${nameOf(handle)} stops waiting and gives no answer. It undoes the steps that its code can undo.</p>
    <//>
  </li>`;
  return html`<${Failure} error=${error} retry=${reload} />
    ${(rows.length > 0 || more) &&
    html`<${Section} title="Begun and waiting" count="${rows.length}${isCut ? "+" : ""}" actions=${more}>
      <${Rows} label="Begun and waiting">${rows.map(row)}<//>
    <//>`}
    ${form}`;
}
