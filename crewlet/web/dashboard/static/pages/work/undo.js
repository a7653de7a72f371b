// Takes an item's merged work out again, after the preview that `crewlet undo` shows.

import { useGet, useOperator } from "../../api.js";
import { Confirm, Loaded, TextField, kept, notify } from "../../components.js";
import { counted } from "../../format.js";
import { html, useRef, useState } from "../../lib.js";
import { ItemLink, commas, itemPath } from "./work.js";

const REASON_CHARS = 500;
const MERGED_MORE = "More of its work has been merged meanwhile. The list shows what is undone now.";

function Listed({ title, lines, count = lines.length }) {
  return lines.length > 0 && html`<div>
    <b>${title}</b>
    <ul class="undo-list" tabindex="0">
      ${lines.map((line) => html`<li>${line}</li>`)}
      ${count > lines.length && html`<li class="muted">and ${count - lines.length} more</li>`}
    </ul>
  </div>`;
}

function Preview({ preview }) {
  const { key, base, merges, files, later, open_work: open, conflicts, under_way: begun } = preview;
  if (!merges.length) return html`<p class="banner">${key} has no merged work left to undo.</p>`;
  const commit = ({ id, subject }) => html`<bdi>${subject}</bdi> <code>${id.slice(0, 7)}</code>`;
  const merge = ({ items, commits, commit_count: count }) => html`<span class="key">${items.join(", ")}</span>
    ${" "}${commas(commits.map(commit))}${count > commits.length && `, and ${count - commits.length} more`}`;
  const change = (one) => html`<bdi>${one.subject}</bdi> <span class="muted">(${one.files.join(", ")})</span>`;
  const work = (one) => html`<span class="key">${one.key}</span> <bdi>${one.title}</bdi>
    ${" "}<span class="muted">(${one.why})</span>`;
  return html`<p><bdi>${preview.title}</bdi></p>
    <p class="muted">
      ${preview.is_gone
        ? html`<code>${base}</code> no longer has this work, so the undo is only recorded.`
        : html`This takes the changes of ${key} out of <code>${base}</code> again. A new item gets a commit that
            reverses them. If that passes the check, it merges by itself, and you are not asked again.`}
    </p>
    ${!preview.is_gone &&
    html`<p class="muted">
      ${key} is not reopened, and no agent does it again. To bring the changes back, undo the new item.
    </p>`}
    ${begun && html`<p class="banner">An undo has begun already, as <${ItemLink} to=${begun} />.</p>`}
    ${conflicts.length > 0 &&
    html`<p class="banner warn">
      Later changes of ${conflicts.join(", ")} conflict with the undo, so it cannot merge as it is.
      Your inbox will ask whether the agent should resolve that.
    </p>`}
    <${Listed} title="Commits that are reversed" lines=${merges.map(merge)} />
    <${Listed} title="It had changed ${counted(preview.file_count, "file")}" lines=${files} count=${preview.file_count} />
    <${Listed} title="Later changes of these files, which stay" lines=${later.map(change)}
      count=${preview.later_count} />
    <${Listed} title="Open work that may depend on it" lines=${open.map(work)}
      count=${preview.open_work_count} />`;
}

/** The preview is read again after each write, so also after an undo that the node has refused. */
function UndoForm({ item: key, onClose }) {
  const result = useGet(`${itemPath(key)}/undo`);
  const preview = result.data?.rows[0];
  const first = useRef(null);
  first.current ??= preview?.listing;
  const changed = preview?.merges.length > 0 && preview.listing !== first.current &&
    { id: preview.listing, view: MERGED_MORE };
  const run = ({ reason, handle, shown }, { act }) => act("workspace.undo", { key, handle, shown, reason });
  const done = ([{ item, note }]) =>
    notify(item ? `The undo of ${key} is filed as ${item}. It merges once it has passed the check.` : note);
  return html`<${Confirm} title="Undo ${key}?" label="Undo" danger disabled=${!preview?.merges.length}
    changed=${changed} run=${run} onDone=${done} onClose=${onClose}>
    <${Loaded} of=${result}>${() => html`<${Preview} preview=${preview} />`}<//>
    <input type="hidden" name="handle" value=${preview?.handle} />
    <input type="hidden" name="shown" value=${preview?.listing} />
    <${TextField} label="Why (optional)" name="reason" maxlength=${REASON_CHARS} autofocus
      hint="It is shown on ${key}. The agent reads it only if you reopen ${key}." />
  <//>`;
}

const UndoDialog = kept(UndoForm);

/** `item` is a key. */
export function UndoButton({ item, label = "Undo", class: look = "" }) {
  const [open, setOpen] = useState(false);
  return useOperator() && html`<button type="button" class=${look} aria-label="${label} ${item}"
      onClick=${() => setOpen(true)}>${label}</button>
    ${open && html`<${UndoDialog} item=${item} onClose=${() => setOpen(false)} />`}`;
}
