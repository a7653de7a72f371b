// The company file in the browser: its chart, and the dialog that turns a form into a revision.

import { get, refresh, request, useGet } from "../../api.js";
import { Dialog, Diff, Failure, Icon, Prose, notify } from "../../components.js";
import { html, useEffect, useState } from "../../lib.js";
import { reloadRoster } from "../../roster.js";

const EVERY_S = 15;
const RUNS = { python: "Python function", command: "Command" };

export const useCompany = () => useGet("/company", null, { every: EVERY_S });

export const samePath = (a, b) => JSON.stringify(a) === JSON.stringify(b);

/** What does a seat's work, in a few words. */
export function modelOf({ kind, runs, models }, chart) {
  if (kind === "human") return "Person";
  return (runs === "agent" ? chart.models[models[0]] : models[0]) ?? RUNS[runs] ?? "Agent";
}

export async function download() {
  const [{ text }] = (await get("/company/file")).rows;
  const link = URL.createObjectURL(new Blob([text], { type: "application/yaml" }));
  Object.assign(document.createElement("a"), { href: link, download: "company.yaml" }).click();
  URL.revokeObjectURL(link);
}

export function Download({ primary = false }) {
  return html`<button type="button" class=${primary ? "primary" : ""}
    onClick=${() => download().catch((error) => notify(error.message, "bad"))}>
    <${Icon} name="download" />Download file
  </button>`;
}

const patch = async (body) => (await request("PATCH", "/company", body)).rows[0];

function Review({ diff, warnings, saved }) {
  return html`<${Diff} text=${diff.join("\n")} />
    ${warnings.map((text) => html`<p class="banner warn"><${Prose} text=${text} /></p>`)}
    ${diff.length > 0 &&
    html`<p class="muted small">
      ${saved === "file"
        ? "Apply changes the running company and writes these lines to its file."
        : "Apply changes the running company. You then download the file, to keep it in git."}
    </p>`}`;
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

/** The children are a form's fields. `edit(values)` returns `{changes}` or `{revert_to}` for their
 *  FormData. Without children, the diff is shown at once. `done` is the notice after Apply. */
export function ChangeDialog({ title, edit, done, onDone, onClose, children }) {
  /** @type {State<Attempt & { body?: Json, tried?: Json, unsaved?: Json }>} */
  const [state, setState] = useState({});
  const { busy, error, body, tried, unsaved } = state;
  async function step(run) {
    if (busy) return;
    setState({ ...state, busy: true, error: null });
    // After a failure the diff may be out of date, so the next step is a new review.
    setState(await run().catch((failure) => ({ error: failure })));
  }
  async function review(values) {
    const change = edit(values);
    if (change.changes?.length === 0) throw new Error("Nothing was changed.");
    const next = { revision: (await get("/company")).rows[0].revision, ...change };
    return { body: next, tried: await patch({ ...next, dry_run: true }) };
  }
  function finish() {
    onClose();
    onDone?.();
    refresh();
  }
  async function apply() {
    const applied = await patch(body);
    await reloadRoster();
    if (applied.saved !== "file") return { unsaved: applied };
    notify(done);
    finish();
    return {};
  }
  function submit(event) {
    event.preventDefault();
    step(tried ? apply : () => review(new FormData(event.target)));
  }
  useEffect(() => {
    if (!children) step(review);
  }, []);
  const back = tried && children;
  return html`<${Dialog} title=${title} class=${tried ? "wide" : ""}
    onClose=${unsaved ? finish : onClose}>
    ${unsaved
      ? html`<${NotSaved} note=${unsaved.note} onClose=${finish} />`
      : html`<form onSubmit=${submit}>
          <div class="change-fields" hidden=${Boolean(tried)}>${children}</div>
          ${tried && html`<${Review} ...${tried} />`}
          <${Failure} error=${error} />
          <div class="actions">
            <button type="button" onClick=${back ? () => setState({}) : onClose}>
              ${back ? "Back" : "Cancel"}
            </button>
            <button class="primary" aria-busy=${busy} disabled=${tried?.diff.length === 0}>
              ${tried ? "Apply" : "Review"}
            </button>
          </div>
        </form>`}
  <//>`;
}

/** A button that opens `form`, which gets the other properties. It needs `chart.editable`. */
export function FormButton({ form, label, name, icon, class: style = "", ...props }) {
  const [open, setOpen] = useState(false);
  if (!props.chart?.editable) return null;
  return html`<button type="button" class=${style} aria-label=${name} onClick=${() => setOpen(true)}>
      ${icon && html`<${Icon} name=${icon} />`}${label}
    </button>
    ${open && html`<${form} ...${props} onClose=${() => setOpen(false)} />`}`;
}
