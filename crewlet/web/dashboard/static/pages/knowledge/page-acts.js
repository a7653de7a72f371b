// Moves a page below another, and deletes one that is in the trash.

import { useLoad } from "../../api.js";
import { Confirm, Failure, PickField, notify } from "../../components.js";
import { read, readRows } from "../../domains.js";
import { html, useState } from "../../lib.js";
import { href, navigate } from "../../router.js";
import { pagePath } from "./page-editor.js";

const PAGES = 5000;
const TOP = "top";

/** The pages that are neither the page `id` nor below it. */
function outside(id, pages) {
  const parents = new Map(pages.map((one) => [one.id, one.parent]));
  const isWithin = (other) => Boolean(other) && (other === id || isWithin(parents.get(other)));
  return pages.filter((one) => !isWithin(one.id));
}

function MoveForm({ page: { id, space, title, above }, onClose }) {
  const pages = useLoad(space, () => readRows(read, "/pages", { space }, { field: "pages", count: PAGES }));
  const others = outside(id, pages.data?.rows ?? []);
  const options = [[TOP, `The top of ${space}`], ...others.map((one) => [one.id, one.title])];
  const run = ({ parent }, { write }) => write("PATCH", pagePath(id), { parent: parent === TOP ? null : parent });
  return html`<${Confirm} title="Move ${title}" draft="move ${id}" label="Move" run=${run}
    initial=${{ parent: above.at(-1)?.id ?? TOP }} onDone=${() => notify("Moved")} onClose=${onClose}>
    <${Failure} error=${pages.error} retry=${pages.reload} />
    <${PickField} label="Below" name="parent" options=${options} replaces
      hint="The pages below it move with it." />
  <//>`;
}

function PurgeForm({ page: { id, space, title }, onClose }) {
  return html`<${Confirm} title="Delete ${title}?" draft="purge ${id}" label="Delete" danger
    run=${(_values, { write }) => write("DELETE", pagePath(id))}
    onDone=${() => navigate(href("pages", { space }))} onClose=${onClose}>
    <p>All its versions are deleted. This cannot be undone.</p>
  <//>`;
}

export function MoveOrPurge({ page }) {
  const [isOpen, setOpen] = useState(false);
  const [label, View] = page.trashed ? ["Delete for good", PurgeForm] : ["Move", MoveForm];
  return html`<button type="button" onClick=${() => setOpen(true)}>${label}</button>
    ${isOpen && html`<${View} page=${page} onClose=${() => setOpen(false)} />`}`;
}
