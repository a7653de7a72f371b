// The buttons of an item in review for which no merge waits.

import { ActButton, Confirm, notify, notifyFailure } from "../../components.js";
import { html, useState } from "../../lib.js";
import { write } from "../../writes.js";
import { itemForm } from "./item-edit.js";
import { Words } from "./requests.js";
import { isUnmerged, itemPath } from "./work.js";

const SEND_BACK = {
  valuesOf: () => ({}),
  fieldsOf: ({ words }) => ({ state: "doing", comment: words }),
  warning: "The item has changed meanwhile. Look at it, or send it back all the same.",
};

/** Passed work can be merged without a request: after a no, after an expiry, and in a hold. */
function MergeButtons({ item, work }) {
  const said = (text) => ({ handle: work.seat, of: item.key, commit: work.head, text });
  const done = ([{ note }]) => `${item.key}: ${note}`;
  return html`<${ActButton} verb="workspace.decide" label="Merge" primary
      args=${() => said("yes")} done=${done} />
    <${ActButton} verb="workspace.decide" label="Send back" confirm="Send ${item.key} back"
      args=${({ words }) => said(`no: ${words}`)} done=${done}>
      <${Words} label="What must change?" required />
    <//>`;
}

/** Work that the node asks about may be on hold, so this is not the primary button. */
export function MergeChased({ need: { handle, id, commit } }) {
  return html`<${ActButton} verb="workspace.decide" label="Merge"
    args=${() => ({ handle, of: id, commit, text: "yes" })}
    done=${([{ note }]) => `${id}: ${note}`} />`;
}

export function ReviewButtons({ item, branches = [] }) {
  const [open, setOpen] = useState(false);
  const left = branches.find(isUnmerged);
  const done = () => notify(`${item.key} is done${left ? `; its work stays on ${left.branch}` : ""}`);
  const accept = () =>
    write("PATCH", itemPath(item.key), { state: "done" }, item.version).then(done, notifyFailure);
  if (left?.approved && left.pull_request) return html`<span class="status info">Approved</span>`;
  if (left?.approved) return html`<span class="status info busy">Merging</span>`;
  if (left?.mergeable) return html`<${MergeButtons} item=${item} work=${left} />`;
  const label = left?.merges ? "Close without merging" : "Accept";
  return html`<button type="button" class="ghost" aria-label="Send back ${item.key}"
      onClick=${() => setOpen(true)}>Send back</button>
    <button type="button" aria-label="${label} ${item.key}" onClick=${accept}>${label}</button>
    ${open &&
    html`<${Confirm} title="Send ${item.key} back" label="Send back"
      ...${itemForm(item, "send back", SEND_BACK)} onDone=${() => notify(`Sent ${item.key} back`)}
      onClose=${() => setOpen(false)}><${Words} label="What must change?" required /><//>`}`;
}
