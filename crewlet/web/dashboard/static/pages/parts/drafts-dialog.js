// The list of this browser's drafts, which also asks before logging out deletes them.

import { Dialog, Rows, Time } from "../../components.js";
import { discard, drafts, draftsOf, take } from "../../drafts.js";
import { counted } from "../../format.js";
import { html, useState } from "../../lib.js";
import { Said } from "./bits.js";

const textOf = ({ typed }) =>
  Object.values(typed).filter((value) => typeof value === "string").join("\n");

/** The text is shown whole, because its form may be gone, such as the answer to a closed question. */
export function Drafts({ logOut = null, onClose }) {
  const [discarded, setDiscarded] = useState([]);
  drafts.use();
  function toggle(draft) {
    const isGone = discarded.includes(draft);
    (isGone ? take : discard)(draft);
    setDiscarded(isGone ? discarded.filter((one) => one !== draft) : [...discarded, draft]);
  }
  const row = (draft) => html`<li class="row" key=${draft.key}>
    <a class="grow" href=${draft.place || "#/"} onClick=${onClose}><bdi>${draft.title}</bdi></a>
    <${Time} at=${draft.at} ago />
    <button type="button" onClick=${() => toggle(draft)}>
      ${discarded.includes(draft) ? "Undo" : "Discard"}
    </button>
    ${!discarded.includes(draft) && html`<${Said} text=${textOf(draft)} />`}
  </li>`;
  const all = [...draftsOf(), ...discarded].sort((a, b) => b.at - a.at);
  return html`<${Dialog} title=${logOut ? "Log out?" : "Drafts"} light onClose=${onClose}>
    <div class="stack">
      ${logOut &&
      html`<p>Logging out deletes ${counted(drafts.get().size, "draft")} in this browser.</p>`}
      ${all.length > 0 && html`<${Rows} label="Drafts">${all.map(row)}<//>`}
      <div class="actions">
        <button type="button" onClick=${onClose}>${logOut ? "Cancel" : "Close"}</button>
        ${logOut && html`<button type="button" class="danger" onClick=${logOut}>Log out</button>`}
      </div>
    </div>
  <//>`;
}
