// Erases a chat with one agent, after it has shown what goes and what stays.

import { request, session, useGet } from "../../api.js";
import { Confirm, Dialog, Loaded, notify, useShown } from "../../components.js";
import { domains } from "../../domains.js";
import { counted } from "../../format.js";
import { html, useState } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { href } from "../../router.js";
import { capital } from "../../words.js";

const VERB = "task.erase";
const REFRESH = { every: 10 };

/** The command that removes an item, a page or an artifact. Each has a page with such a button. */
const REMOVAL = /^crewlet (work|page|artifact) (?:purge|trash) ([\w-]+)/;
const PLACES = {
  work: { root: "work", noun: "The item", query: { comments: 1 } },
  page: { root: "pages", noun: "The page", query: { max_bytes: 1 } },
  artifact: { root: "artifacts", noun: "The artifact" },
};

async function dryRun(args) {
  return (await request("POST", `/acts/${VERB}`, { ...args, dry_run: true })).rows[0];
}

function Kept({ what, command }) {
  const [, kind, id] = REMOVAL.exec(command) ?? [];
  const place = PLACES[kind];
  const title = useGet(place && `/${place.root}/${id}`, place?.query).data?.title;
  if (!place) return html`<li>${capital(what)}${command && html`<br />On the server, <code>${command}</code> deletes all of it.`}</li>`;
  return html`<li>
    ${place.noun} <a href=${href(place.root, id)} target="_blank">
      ${kind === "work" && `${id} `}<bdi>${title ?? "…"}</bdi>
    </a>
  </li>`;
}

const KeptList = ({ kept }) => html`<ul>${kept.map((one) => html`<${Kept} key=${one.what} ...${one} />`)}</ul>`;

function Preview({ handle, preview: { found, tasks, questions, kept } }) {
  if (!found) return html`<p>Nothing of this chat is stored any more.</p>`;
  const asked = questions ? `, its ${counted(questions, "question")} to colleagues` : "";
  return html`<p>
      This erases the whole chat: ${counted(tasks, "message")}, the answers of ${nameOf(handle)}${asked}${" "}
      and what it has learned there. Work on these messages stops. It cannot be undone.
    </p>
    <p>What the chat has cost still counts in Spend.</p>
    ${kept.length > 0 &&
    html`<p>These are not erased, and may have text from the chat:</p><${KeptList} kept=${kept} />`}`;
}

/** An erasure that has not removed all. Its result is shown only once, so it is no passing notice. */
function Unfinished({ result: { state, pending, kept }, onClose }) {
  const nodes = pending.join(", ");
  const text = {
    partial: "The messages are erased, but some stored data could not be checked, and may still have text " +
      "of this chat. Do not count the chat as erased yet. Send this list to the person who runs your server:",
    waiting: `The server ${nodes} is off, and still has its copy of the chat. It erases that at its next start.`,
  }[state];
  return html`<${Dialog} title=${text ? "Not all of the chat is erased" : "Still erasing"} onClose=${onClose}>
    <div class="stack">
      <p>${text ?? "The erasure goes on by itself. You can close this."}</p>
      ${kept.length > 0 && state !== "partial" && html`<p>These are not erased:</p>`}
      ${kept.length > 0 && html`<${KeptList} kept=${kept} />`}
      <div class="actions"><button type="button" onClick=${onClose}>Close</button></div>
    </div>
  <//>`;
}

const extentOf = ({ found, tasks, kept }) => JSON.stringify([found, tasks, kept]);

function EraseForm({ handle, conversation, onDone, onClose }) {
  const args = { handle, conversation };
  const preview = useShown(`${handle} ${conversation}`, () => dryRun(args), extentOf);
  async function run(_values, form) {
    await preview.check(form, () => "Not erased: the chat has changed meanwhile. This is how it is now.");
    return form.act(VERB, args);
  }
  return html`<${Confirm} title="Erase this chat with ${nameOf(handle)}?" draft="erase ${handle} ${conversation}"
    label="Erase" danger disabled=${!preview.data?.found} run=${run}
    onDone=${([result]) => onDone(result)} onClose=${onClose}>
    <${Loaded} of=${preview}>${(found) => html`<${Preview} handle=${handle} preview=${found} />`}<//>
  <//>`;
}

/** One button for each agent: the same name with another agent is another chat. */
export function Erase({ conversation, seats }) {
  const [handle, setHandle] = useState("");
  const [unfinished, setUnfinished] = useState(null);
  const { role } = session.use();
  const hasAdmins = Boolean(domains.use().iam);
  const isAdmin = role === "admin" || (role === "operator" && !hasAdmins);
  const mayErase = isAdmin && conversation.startsWith("chat:");
  const row = useGet(mayErase ? "/conversations" : null, { conversation, limit: 1 }, REFRESH).data?.rows[0];
  if (!mayErase) return null;
  const isErased = row?.erased && seats.length === 1;
  const button = (seat) => html`<button type="button" onClick=${() => setHandle(seat)}>
    ${seats.length > 1 ? `Erase the chat with ${nameOf(seat)}` : "Erase this chat"}
  </button>`;
  const done = (result) => (result.state === "done" ? notify("The chat is erased") : setUnfinished(result));
  return html`${!isErased && seats.map(button)}
    ${handle &&
    html`<${EraseForm} handle=${handle} conversation=${conversation} onDone=${done} onClose=${() => setHandle("")} />`}
    ${unfinished && html`<${Unfinished} result=${unfinished} onClose=${() => setUnfinished(null)} />`}`;
}
