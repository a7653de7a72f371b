// The company file in the browser: its chart, and the dialog that turns a form into a revision.

import { get, refresh, request, useGet } from "../../api.js";
import { Dialog, Diff, Form, Icon, Prose, kept, notify, notifyFailure } from "../../components.js";
import { saveFile } from "../../files.js";
import { html, useState } from "../../lib.js";
import { reloadRoster } from "../../roster.js";
import { outdated } from "../../writes.js";

const EVERY_S = 15;
const RUNS = { python: "Python function", command: "Command" };

export const useCompany = () => useGet("/company", null, { every: EVERY_S });

/** What does a seat's work, in a few words. */
export function modelOf({ kind, runs, models }, chart) {
  if (kind === "human") return "Person";
  return (runs === "agent" ? chart.models[models[0]] : models[0]) ?? RUNS[runs] ?? "Agent";
}

export async function download() {
  const [{ text }] = (await get("/company/file")).rows;
  saveFile("company.yaml", "application/yaml", text);
}

export function Download({ primary = false }) {
  return html`<button type="button" class=${primary ? "primary" : ""}
    onClick=${() => download().catch(notifyFailure)}>
    <${Icon} name="download" />Download file
  </button>`;
}

const latest = async () => (await get("/company")).rows[0];

function Review({ diff, warnings, saved }) {
  return html`<${Diff} text=${diff.join("\n")} />
    ${warnings.map((text) => html`<p class="banner warn"><${Prose} text=${text} /></p>`)}
    <p class="muted small">
      ${saved === "file"
        ? "Apply changes the running company and writes these lines to its file."
        : "Apply changes the running company. You then download the file, to keep it in git."}
    </p>`;
}

function NotSaved({ note, onClose }) {
  return html`<div class="stack">
    <p>The change is active. Replace your company file with this one, or the change is lost when
      the old file is applied again.</p>
    ${note && html`<p class="banner warn"><${Prose} text=${note} /></p>`}
    <div class="actions"><${Download} primary />
      <button type="button" onClick=${onClose}>Close</button></div>
  </div>`;
}

function Change(props) {
  const { chart, valuesOf = () => ({}), edit, done, onDone, onClose, ...rest } = props;
  const { fieldOf = (key) => key, ...form } = rest;
  function besideField(error) {
    if (error.details?.field) error.details.field = fieldOf(error.details.field);
    throw error;
  }
  const [unsaved, setUnsaved] = useState(null);
  async function reread() {
    const now = await latest();
    return { values: valuesOf(now), version: now.revision };
  }
  async function preview(values, { was, version }) {
    const now = await latest();
    if (now.revision !== version) throw outdated();
    const body = { revision: version, ...edit(values, was, now) };
    if (body.changes?.length === 0) throw new Error("Nothing was changed.");
    const trial = request("PATCH", "/company", { ...body, dry_run: true });
    const [tried] = (await trial.catch(besideField)).rows;
    if (!tried.diff.length) throw new Error("Nothing was changed.");
    return { ...tried, body };
  }
  async function run(_values, { write, preview: { body } }) {
    const [applied] = (await write("PATCH", "/company", body)).rows;
    await reloadRoster();
    return applied;
  }
  function finish() {
    onClose();
    onDone?.();
    refresh();
  }
  function applied(result) {
    if (result.saved !== "file") return setUnsaved(result);
    notify(done);
    return finish();
  }
  return html`<${Dialog} title=${form.title} class="change" onClose=${unsaved ? finish : onClose}>
    ${unsaved
      ? html`<${NotSaved} note=${unsaved.note} onClose=${finish} />`
      : html`<${Form} draft=${form.title} initial=${valuesOf(chart)} version=${chart.revision}
          label=${({ draft }) => (draft.preview ? "Apply" : "Preview")} preview=${preview}
          Preview=${Review} reread=${reread} run=${run} onDone=${applied} onClose=${onClose}
          ...${form} />`}
  <//>`;
}

/** A form that ends in a diff and the next revision. The children are its fields.
 *
 *  `valuesOf(chart)` returns the values that a chart has for them. `edit(values, was, chart)` returns
 *  `{changes}` or `{revert_to}`. `done` is the notice after Apply. `fieldOf(key)` names the field
 *  of a key of the file, if they differ. */
export const ChangeDialog = kept(Change);

/** A button that opens `form`, which gets the other properties. It needs `chart.editable`. */
export function FormButton({ form, label, name, icon, class: style = "", ...props }) {
  const [open, setOpen] = useState(false);
  if (!props.chart?.editable) return null;
  return html`<button type="button" class=${style} aria-label=${name} onClick=${() => setOpen(true)}>
      ${icon && html`<${Icon} name=${icon} />`}${label}
    </button>
    ${open && html`<${form} ...${props} onClose=${() => setOpen(false)} />`}`;
}
