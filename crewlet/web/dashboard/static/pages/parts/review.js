// The buttons of an item in review for which no merge waits.

import { Confirm, notify } from "../../components.js";
import { useWrite } from "../../domains.js";
import { html, useState } from "../../lib.js";
import { Words } from "./requests.js";
import { itemPath } from "./work.js";

export function ReviewButtons({ item, branches = [] }) {
  const [open, setOpen] = useState(false);
  const write = useWrite("tracker");
  const change = (fields) => write("PATCH", itemPath(item.key), fields, item.version);
  const left = branches.find((work) => work.file_count && work.check?.verdict !== "merged");
  const done = () => notify(`${item.key} is done${left ? `; its work stays on ${left.branch}` : ""}`);
  const accept = () => change({ state: "done" }).then(done, (error) => notify(error.message, "bad"));
  async function sendBack({ words }) {
    await change({ state: "doing", comment: words });
    notify(`Sent ${item.key} back`);
  }
  if (left?.approved) return html`<span class="status info busy">Merging after a last check</span>`;
  const label = left?.merges ? "Close without merging" : "Accept";
  return html`<button type="button" class="ghost" aria-label="Send back ${item.key}"
      onClick=${() => setOpen(true)}>Send back</button>
    <button type="button" aria-label="${label} ${item.key}" onClick=${accept}>${label}</button>
    ${open &&
    html`<${Confirm} title="Send ${item.key} back" label="Send back" run=${sendBack}
      onClose=${() => setOpen(false)}><${Words} label="What must change?" required /><//>`}`;
}
