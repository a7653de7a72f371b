// An operator's writes to the tracker. The inputs are uncontrolled, so a refresh leaves them alone.

import { useGet } from "../../api.js";
import { Confirm, Field, notify } from "../../components.js";
import { Markdown } from "../../components/markdown.js";
import { useWrite } from "../../domains.js";
import { html, useLayoutEffect, useRef, useState } from "../../lib.js";
import { href, navigate } from "../../router.js";
import { STATES } from "./work.js";

const PRIORITIES = ["urgent", "high", "normal", "low"];

/** `options` is a list of [value, text]. */
function Choice({ label, name, options, initial }) {
  const option = ([value, text]) =>
    html`<option value=${value} selected=${value === initial}>${text}</option>`;
  return html`<${Field} label=${label}><select name=${name}>${options.map(option)}</select><//>`;
}

export function SeatField({ label, name }) {
  const [wanted, setWanted] = useState(false);
  const seats = useGet(wanted ? "/seats" : null).data?.rows ?? [];
  return html`<${Field} label=${label}>
      <input name=${name} list="seats-${name}" autocomplete="off"
        autocapitalize="none" placeholder="A seat's handle" onFocus=${() => setWanted(true)} />
    <//>
    <datalist id="seats-${name}">
      ${seats.map((seat) => html`<option value=${seat.handle} />`)}
    </datalist>`;
}

function itemPath(key) {
  return `/work/${encodeURIComponent(key)}`;
}

export function NewItem({ projects, project, onClose }) {
  const write = useWrite("tracker");
  async function run({ labels, assignee, ...fields }) {
    const { key } = await write("POST", "/work", {
      ...fields,
      assignee: assignee.trim() || null,
      labels: labels.split(",").map((label) => label.trim()).filter(Boolean),
    });
    notify(`Filed ${key}`);
    navigate(href("work", key));
  }
  const pairs = (values) => values.map((value) => [value, value]);
  return html`<${Confirm} title="New item" label="File it" run=${run} onClose=${onClose}>
    <${Field} label="Title"><input name="title" required maxlength="200" autocomplete="off" /><//>
    <${Field} label="Description (Markdown)"><textarea name="body" rows="6" /><//>
    <div class="pairs">
      <${Choice} label="Project" name="project" options=${pairs(projects)} initial=${project} />
      <${SeatField} label="Assignee" name="assignee" />
      <${Choice} label="Priority" name="priority" options=${pairs(PRIORITIES)} initial="normal" />
      <${Field} label="Labels, with commas"><input name="labels" autocomplete="off" /><//>
    </div>
  <//>`;
}

/** Sends only the fields that the operator edited, against the version that the dialog opened with.
 *  The other fields follow the item. */
export function ChangeItem({ item, onClose }) {
  const write = useWrite("tracker");
  const [opened] = useState(item);
  const version = useRef(item.version);
  const edited = useRef(new Set());
  /** @type {Ref<HTMLElement>} */
  const fields = useRef();
  useLayoutEffect(() => {
    /** @type {NodeListOf<HTMLInputElement>} */
    const inputs = fields.current.querySelectorAll("[name]");
    for (const input of inputs) {
      if (!edited.current.has(input.name)) input.value = item[input.name] ?? "";
    }
  }, [item.version]);
  async function run(values) {
    const change = { comment: values.comment };
    for (const name of edited.current) change[name] = values[name].trim() || null;
    version.current ??= item.version;
    try {
      const { outcome } = await write("PATCH", itemPath(item.key), change, version.current);
      notify(outcome === "unchanged" ? `${item.key} was already so` : `Changed ${item.key}`);
    } catch (error) {
      if (error.code !== "version_mismatch") throw error;
      version.current = null;
      throw new Error("Not saved: the item has changed. Save again to make your change anyway.");
    }
  }
  return html`<${Confirm} title="Change ${item.key}" label="Save" run=${run} onClose=${onClose}>
    <div class="pairs" ref=${fields} onInput=${(event) => edited.current.add(event.target.name)}>
      <${Choice} label="State" name="state" options=${[...STATES]} />
      <${SeatField} label="Assignee" name="assignee" />
    </div>
    <${Field} label="Comment (optional)"><textarea name="comment" rows="3" /><//>
    ${item.version !== opened.version &&
    html`<p class="banner warn" role="status">
      Meanwhile <b>${item.changed_by}</b> changed this item. Its state is now${" "}
      <b>${STATES.get(item.state)}</b>, and its assignee <b>${item.assignee ?? "none"}</b>.
    </p>`}
  <//>`;
}

export function Answer({ item, question, onClose }) {
  const write = useWrite("tracker");
  async function run(values) {
    await write("POST", `${itemPath(item.key)}/comments`, { ...values, answers: question.number });
    notify(`Answered ${question.by}`);
  }
  const option = (choice) =>
    html`<label class="check">
      <input type="radio" name="choice" value=${choice} />${choice}
    </label>`;
  const title = `Answer ${question.by}`;
  return html`<${Confirm} title=${title} label="Answer" run=${run} onClose=${onClose}>
    <div class="question"><${Markdown} text=${question.text} /></div>
    ${question.options &&
    html`<div class="options" role="radiogroup" aria-label="Options">
      ${question.options.map(option)}
    </div>`}
    <${Field} label="Your answer">
      <textarea name="text" rows="3" required=${!question.options} />
    <//>
  <//>`;
}
