// Moves a page below another, and restores or deletes one that is in the trash.

import { useLoad } from "../../api.js";
import { Confirm, Failure, PickField, TextField, notify, notifyFailure } from "../../components.js";
import { read, readLatest, readRows } from "../../domains.js";
import { html, useState } from "../../lib.js";
import { href, navigate } from "../../router.js";
import { write } from "../../writes.js";
import { pagePath } from "./page-editor.js";

const PAGES = 5000;
const TOP = "top";

/** The pages that are neither the page `id` nor below it. */
function outside(id, pages) {
  const parents = new Map(pages.map((one) => [one.id, one.parent]));
  const isWithin = (other) => Boolean(other) && (other === id || isWithin(parents.get(other)));
  return pages.filter((one) => !isWithin(one.id));
}

function MoveForm({ page: { id, space, title, above, latest_version: version }, onClose }) {
  const pages = useLoad(space, () => readRows(read, "/pages", { space }, { field: "pages", count: PAGES }));
  const others = outside(id, pages.data?.rows ?? []);
  const options = [[TOP, `The top of ${space}`], ...others.map((one) => [one.id, one.title])];
  const run = ({ parent }, form) =>
    form.write("PATCH", pagePath(id), { parent: parent === TOP ? null : parent }, form.version);
  async function reread() {
    const now = await readLatest(pagePath(id), { max_bytes: 1 });
    return { values: { parent: now.above.at(-1)?.id ?? TOP }, version: now.version, by: now.by };
  }
  return html`<${Confirm} title="Move ${title}" draft="move ${id}" label="Move" run=${run}
    initial=${{ parent: above.at(-1)?.id ?? TOP }} version=${version} reread=${reread}
    onDone=${() => notify("Moved")} onClose=${onClose}>
    <${Failure} error=${pages.error} retry=${pages.reload} />
    <${PickField} label="Below" name="parent" options=${options} replaces
      hint="The pages below it move with it." />
  <//>`;
}

function PurgeForm({ page: { id, space, title }, onClose }) {
  return html`<${Confirm} title="Delete ${title}?" draft="purge ${id}" label="Delete" danger
    run=${(_values, form) => form.write("DELETE", pagePath(id))}
    onDone=${() => navigate(href("pages", { space }))} onClose=${onClose}>
    <p>All its versions are deleted. This cannot be undone.</p>
  <//>`;
}

/** If another page has taken the title meanwhile, it asks for a new one. */
export function RestoreFromTrash({ page: { id, title, trashed } }) {
  const [other, setOther] = useState(null);
  const refused = (error) => (error.code === "title_taken" ? setOther(error.details.id) : notifyFailure(error));
  const restore = () => write("PATCH", pagePath(id), { trashed: false }).catch(refused);
  function beside(error) {
    if (error.code !== "title_taken") throw error;
    throw Object.assign(error, { message: "Another page has this title.", details: { field: "title" } });
  }
  const run = (values, form) => form.write("PATCH", pagePath(id), { trashed: false, title: values.title }).catch(beside);
  return html`${trashed && html`<button type="button" onClick=${restore}>Restore</button>`}
    ${other &&
    html`<${Confirm} title="Restore under another title" draft="restore ${id}" label="Restore" run=${run}
      initial=${{ title: `${title} (restored)` }} onDone=${() => notify("Restored")} onClose=${() => setOther(null)}>
      <p><a href=${href("pages", other)} target="_blank">Another page</a> is called “<bdi>${title}</bdi>” now.</p>
      <${TextField} label="Title" name="title" required maxlength="200" />
    <//>`}`;
}

export function MoveOrPurge({ page }) {
  const [isOpen, setOpen] = useState(false);
  const [label, View] = page.trashed ? ["Delete for good", PurgeForm] : ["Move", MoveForm];
  return html`<button type="button" onClick=${() => setOpen(true)}>${label}</button>
    ${isOpen && html`<${View} page=${page} onClose=${() => setOpen(false)} />`}`;
}
