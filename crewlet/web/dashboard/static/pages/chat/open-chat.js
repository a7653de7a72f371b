// One chat: its thread, what it waits for, and the box to write in.

import { get, session, useGet, useLoad, useOperator } from "../../api.js";
import { Empty, Failure } from "../../components.js";
import { renameDraft } from "../../drafts.js";
import { inbox, isMine } from "../../inbox.js";
import { html, useState } from "../../lib.js";
import { useNews } from "../../live.js";
import { nameOf } from "../../roster.js";
import { href } from "../../router.js";
import { act } from "../../writes.js";
import { Messages } from "../activity/conversation.js";
import { subjectHref } from "../parts/bits.js";
import { Composer, TRY_AGAIN, Thread } from "../parts/thread.js";
import { HeldBanner } from "../team/held.js";
import { AutomergeField, automergeOf } from "../work/automerge.js";
import { useSeats } from "../work/status.js";
import { entriesOf, identity, settledOf } from "./entries.js";
import { viewOf } from "./entry.js";
import { useChat } from "./history.js";
import { useScrolling } from "./scrolling.js";

export const PREFIX = "chat:";
const REQUESTS = ["question", "approval", "loop"];
const EVERY_S = 3;
const NEWS_MS = 300;
const PARTIAL = new Error("Messages may be missing here, because a node is down or has crashed.");

/** The agent's messages that have no turn yet. Only one that is not idle can have any. */
export function useWaiting(handle) {
  const isBusy = (useSeats().get(handle)?.state ?? "idle") !== "idle";
  const path = isBusy ? `/seats/${encodeURIComponent(handle)}/waiting` : null;
  const { data } = useGet(path, null, { every: EVERY_S });
  return (isBusy && data?.rows) || [];
}

/** Why a message of the chat has no turn yet. */
function WaitsFor({ handle, conversation, hasRequest }) {
  const row = useWaiting(handle).find((one) => one.conversation === conversation);
  if (useSeats().get(handle)?.held) return !hasRequest && html`<${HeldBanner} handle=${handle} />`;
  if (!row?.waits_for) return null;
  const to = row.working_on.map(subjectHref).find(Boolean) ?? href("seats", handle);
  return html`<p class="muted small" role="status">
    ${row.waits_for}. ${row.working_on.length > 0 && html`<a href=${to}>Show that work</a>`}
  </p>`;
}

/** The chat's open requests, with those of the colleagues whom its agent has asked. */
function useRequests(handle, conversation, news) {
  const load = () => get(`/seats/${encodeURIComponent(handle)}/requests`, { conversation });
  const reading = useLoad(conversation, load, { every: EVERY_S, variant: news });
  const open = reading.data?.rows ?? [];
  const isOther = (row) => row.conversation === conversation && !open.some(({ id }) => id === row.id);
  return { ...reading, rows: [...(inbox.use().data?.rows ?? []).filter(isOther), ...open] };
}

/** The top of the thread: what could not be read, and what came before. */
function Beginning({ reading: { error, record, earlier, more, reload } }) {
  return html`<${Failure} error=${error ?? (!record.complete && PARTIAL)} retry=${reload} />
    <${Failure} error=${earlier.error} retry=${more} />
    ${record.before && !earlier.error &&
    html`<button type="button" class="link" aria-busy=${earlier.busy} onClick=${more}>
      Show earlier messages
    </button>`}
    ${record.erased && record.exchanges.length > 0 &&
    html`<p class="muted small">The earlier messages of this chat were erased.</p>`}`;
}

function NoMessages({ handle, erased }) {
  return erased
    ? html`<${Empty} icon="trash" title="This chat was erased">
        ${nameOf(handle)} no longer remembers it. A new message begins it anew.
      <//>`
    : html`<${Empty} icon="message-circle" title="Chat with ${nameOf(handle)}">
        Ask a question, or give it work. It remembers what you say in this chat.
      <//>`;
}

function OpenChat({ handle, name, isNew, onSent }) {
  const conversation = PREFIX + name;
  const [answers, setAnswers] = useState([]);
  const news = useNews(conversation, NEWS_MS);
  const requests = useRequests(handle, conversation, news);
  const reading = useChat(handle, conversation, `${news} ${requests.rows.map(identity)}`);
  const { record } = reading;
  const settled = settledOf(record.events, answers);
  const rows = requests.rows.filter((row) => !settled.has(identity(row)));
  const [only, ...more] = rows.filter((row) => REQUESTS.includes(row.kind));
  const question = only?.kind === "question" && !more.length && isMine(only) ? only : null;
  const sender = session.use().person ?? "operator";
  async function send(acting, text, chat, fields = {}) {
    const message = { handle, text, sender, conversation: chat, for_chat: true, ...fields };
    const [{ event_id }] = await acting("send", message);
    if (chat === name) reading.add({ event_id, text, sender });
  }
  async function run({ text, chat, asked, ...values }, form) {
    const fields = automergeOf(values);
    if (!asked) return send(form.act, text, chat, fields).then(() => chat);
    await form.act("run.answer", { handle: asked.handle, run_id: asked.id, text, ...fields });
    setAnswers((old) => [...old, { question: asked, text, by: sender, at: Date.now() }]);
    return chat;
  }
  function done(chat) {
    if (isNew) renameDraft(`chat ${handle} `, `chat ${handle} ${chat}`);
    onSent(chat);
  }
  const chat = { handle, conversation, retry: () => send(act, TRY_AGAIN, name) };
  const entries = entriesOf(record, settled, rows).map((one) => ({ at: one.at, view: viewOf(one, chat) }));
  return html`<div class="stack chat-thread" ref=${useScrolling(record.exchanges[0]?.event_id)}>
    <${Beginning} reading=${reading} />
    ${!entries.length && reading.data && html`<${NoMessages} handle=${handle} erased=${record.erased} />`}
    <${Thread} entries=${entries} />
    <${Failure} error=${!reading.error && requests.error} retry=${requests.reload} />
    <${WaitsFor} handle=${handle} conversation=${conversation} hasRequest=${Boolean(only)} />
    <${Composer} about="Message" draft="chat ${handle} ${isNew ? "" : name}" enterSends
      title="Message to ${nameOf(handle)}" initial=${{ chat: name, asked: question }}
      placeholder="${question ? "Answer" : "Write to"} ${nameOf(question?.handle ?? handle)}…"
      label=${question ? "Send answer" : "Send"} run=${run} onDone=${done}>
      <${AutomergeField} handle=${handle} conversation=${isNew ? "" : conversation} />
    <//>
  </div>`;
}

/** A person who cannot write reads the conversation's record. Without an `agent`, the seat `handle`
 *  has left the company. */
export function Conversation({ agent, handle = agent.handle, ...chat }) {
  if (useOperator() && agent) return html`<${OpenChat} handle=${handle} ...${chat} />`;
  return html`<div class="stack chat-thread">
    <${Messages} id=${PREFIX + chat.name} />
    ${!agent &&
    html`<p class="banner warn">
      <bdi>${handle}</bdi> is not an agent of the company now, so you cannot write here.
    </p>`}
  </div>`;
}
