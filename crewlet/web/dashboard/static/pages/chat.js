// A conversation with one agent, and the earlier ones.

import { get, session, useGet, useLoad, useOperator } from "../api.js";
import { Avatar, Empty, Failure, Loaded, Page, Time } from "../components.js";
import { Markdown } from "../components/markdown.js";
import { renameDraft } from "../drafts.js";
import { isMine } from "../inbox.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../lib.js";
import { fileItem, useMayFile } from "../overlays.js";
import { nameOf } from "../roster.js";
import { href, navigate } from "../router.js";
import { causeOf } from "../states.js";
import { act } from "../writes.js";
import { subjectHref } from "./parts/bits.js";
import { useSeats } from "./parts/status.js";
import { Composer, Message, RequestEntry, TRY_AGAIN, Thread } from "./parts/thread.js";
import { TurnEntry, useConversation, useTurnTexts } from "./parts/thread.js";
import { WordsSoFar } from "./parts/words-so-far.js";

const PREFIX = "chat:";
const REQUESTS = ["question", "approval", "loop"];
const TURNS = 20;
const MAX_TURNS = 500;
const EARLIER = 8;
const EVERY_S = 10;
const WAITING_EVERY_S = 3;
const TITLE_CHARS = 120;
const NEAR_END_PX = 160;

export function newName(seat) {
  return `${seat}:${crypto.getRandomValues(new Uint32Array(2)).join("")}`;
}

/** Files an item whose title is the first line of `asked`, and whose description has both texts. */
function MakeTask({ seat, asked, answer = "" }) {
  if (!useMayFile()) return null;
  const title = (asked || answer).trim().split("\n")[0].slice(0, TITLE_CHARS);
  const quoted = answer && `${nameOf(seat)} answered in a chat:\n\n${answer.replace(/^/gm, "> ")}`;
  const body = [asked.trim() !== title && asked, quoted].filter(Boolean).join("\n\n");
  const file = () => fileItem({ title, body, assignee: seat });
  return html`<button type="button" class="link" onClick=${file}>Make this a task</button>`;
}

function Exchange({ turn, retry, onInputs, children }) {
  const texts = useTurnTexts(turn);
  const inputs = texts?.input.filter(({ row }) => row.type === "task_assigned") ?? [];
  useLayoutEffect(() => onInputs(inputs.map(({ row }) => row.id)), [texts]);
  const said = ({ row, text }) =>
    html`<${Message} key=${row.id} by=${row.source || "operator"} at=${row.at}>
      <${Markdown} text=${text} />
    <//>`;
  if (!texts) return null;
  const asked = inputs.map(({ text }) => text).join("\n\n");
  const task = html`<${MakeTask} seat=${turn.seat} asked=${asked} answer=${texts.answer} />`;
  return html`${inputs.map(said)}${children}
    <${TurnEntry} turn=${turn} answer=${texts.answer} texts=${texts} retry=${retry}
      action=${task} />
    <${WordsSoFar} turn=${turn} answer=${texts.answer} />`;
}

/** Keep the end of the thread in view while it grows, unless the reader has scrolled up. */
function useFollowsEnd() {
  /** @type {Ref<HTMLElement>} */
  const element = useRef();
  useEffect(() => {
    let height = 0;
    const observer = new ResizeObserver(() => {
      const { scrollHeight } = document.documentElement;
      if (scrollY + innerHeight > height - NEAR_END_PX) scrollTo(0, scrollHeight);
      height = scrollHeight;
    });
    observer.observe(element.current);
    return () => observer.disconnect();
  }, []);
  return element;
}

/** The seat's messages that have no turn yet. Only a seat that is not idle can have any. */
function useWaiting(handle) {
  const isBusy = (useSeats().get(handle)?.state ?? "idle") !== "idle";
  const path = isBusy ? `/seats/${encodeURIComponent(handle)}/waiting` : null;
  const { data } = useGet(path, null, { every: WAITING_EVERY_S });
  return (isBusy && data?.rows) || [];
}

function YourAnswer({ by, at, question, text }) {
  return html`<${Message} by=${by} at=${at} about=" answered ${nameOf(question.handle)}">
    <p class="said muted" dir="auto">${question.text}</p>
    <${Markdown} text=${text} />
  <//>`;
}

function WaitsFor({ handle, row }) {
  const to = row.working_on.map(subjectHref).find(Boolean) ?? href("seats", handle);
  return html`<p class="muted small" role="status">
    ${row.waits_for}. ${row.working_on.length > 0 && html`<a href=${to}>Steer that work</a>`}
  </p>`;
}

/** A question that is asked again has the same id. */
const identity = ({ handle, id, since }) => `${handle} ${id} ${since}`;

/** The chat's open requests, with those of the colleagues whom its agent has asked. */
function useRequests(handle, conversation, turns) {
  const load = () => get(`/seats/${encodeURIComponent(handle)}/requests`, { conversation });
  const options = { every: WAITING_EVERY_S, variant: turns[0]?.outcome };
  return useLoad(conversation, load, options).data?.rows;
}

export function Conversation({ agent, name, isNew, onSent }) {
  const [limit, setLimit] = useState(TURNS);
  const [sent, setSent] = useState([]);
  const [taken, setTaken] = useState([]);
  const [answers, setAnswers] = useState([]);
  const { page, turns, rows: inInbox } = useConversation(PREFIX + name, limit);
  const { handle } = agent;
  const isOpen = (row) => !answers.some(({ id }) => id === identity(row));
  const requests = (useRequests(handle, PREFIX + name, turns) ?? []).filter(isOpen);
  const isOther = (row) => isOpen(row) && !requests.some((one) => one.id === row.id);
  const rows = [...inInbox.filter(isOther), ...requests];
  const [only, ...more] = rows.filter((row) => REQUESTS.includes(row.kind));
  const question = only?.kind === "question" && !more.length && isMine(only) ? only : null;
  const seat = useSeats().get(handle);
  const sender = session.use().person ?? "operator";
  async function send(acting, text, conversation) {
    const message = { handle, text, sender, conversation, for_chat: true };
    const [{ event_id: id }] = await acting("send", message);
    setSent((old) => [...old, { id, text, at: Date.now() }]);
  }
  async function run({ text, chat, asked }, form) {
    const at = Date.now();
    if (!asked) return send(form.act, text, chat).then(() => chat);
    await form.act("run.answer", { handle: asked.handle, run_id: asked.id, text });
    setAnswers((old) => [...old, { id: identity(asked), question: asked, text, at }]);
    return chat;
  }
  function done(chat) {
    if (isNew) renameDraft(`chat ${handle} `, `chat ${handle} ${chat}`);
    onSent(chat);
  }
  const retry = () => send(act, TRY_AGAIN, name);
  const onInputs = (ids) => setTaken((old) => [...old, ...ids]);
  const last = (view) => ({ at: Number.MAX_SAFE_INTEGER, view });
  const waiting = useWaiting(handle).filter(
    (row) => row.conversation === PREFIX + name && !taken.includes(row.event_id),
  );
  const sentEarlier = waiting
    .filter((row) => !sent.some(({ id }) => id === row.event_id))
    .map((row) => ({ ...row, id: row.event_id, by: row.sender || "operator" }));
  const queued = ({ id, text, at, by = sender }) =>
    html`<${Message} key=${id} by=${by} at=${at} about=" · queued">
      <${Markdown} text=${text} />
    <//>`;
  const answered = (one) => html`<${YourAnswer} key=${one.id} by=${sender} ...${one} />`;
  // A resumed turn keeps its place in the thread, so the answer to its question goes inside it.
  const isFor = (turn) => (one) => one.question.turn_id === turn.id;
  const entries = [
    ...turns.map((turn, index) => ({
      at: Date.parse(turn.started_at),
      view: html`<${Exchange} key=${turn.id} turn=${turn} retry=${index === 0 && retry}
        onInputs=${onInputs}>${answers.filter(isFor(turn)).map(answered)}<//>`,
    })),
    ...answers
      .filter((one) => !turns.some((turn) => isFor(turn)(one)))
      .map((one) => ({ at: Date.parse(one.question.since), view: answered(one) })),
    ...rows.map((row) => last(html`<${RequestEntry} key=${row.id} row=${row} />`)),
    ...sentEarlier.map((one) => last(queued(one))),
    ...sent.filter(({ id }) => !taken.includes(id)).map((one) => last(queued(one))),
  ];
  const operator = useOperator();
  return html`<div class="stack chat-thread" ref=${useFollowsEnd()}>
    <${Failure} error=${page.error} retry=${page.reload} />
    ${turns.length === limit && limit < MAX_TURNS &&
    html`<button type="button" class="link" onClick=${() => setLimit(limit + TURNS)}>
      Show earlier messages
    </button>`}
    ${!entries.length && !page.loading &&
    html`<${Empty} icon="message-circle" title="Chat with ${agent.name ?? handle}">
      ${operator ? "It has its tools, and remembers this conversation." : "A viewer cannot write."}
    <//>`}
    <${Thread} entries=${entries} />
    ${!seat?.held && waiting[0]?.waits_for &&
    html`<${WaitsFor} handle=${handle} row=${waiting[0]} />`}
    ${seat?.held && !rows.length &&
    html`<p class="banner warn" role="status">
      ${causeOf(seat.state)}, so messages wait.${" "}
      <a href=${href("seats", handle)}>Open ${nameOf(handle)}</a>
    </p>`}
    <${Composer} about="Message" draft="chat ${handle} ${isNew ? "" : name}" enterSends
      title="Message to ${nameOf(handle)}" initial=${{ chat: name, asked: question }}
      placeholder="${question ? "Answer" : "Write to"} ${nameOf(question?.handle ?? handle)}…"
      label=${question ? "Send answer" : "Send"} run=${run} onDone=${done} />
  </div>`;
}

/** The latest message to the agent. The last turn may have begun with a colleague's reply. */
function useTitle({ key, last_turn: id }) {
  const taskOf = (texts) => texts?.input.find(({ row }) => row.type === "task_assigned")?.text;
  const last = useTurnTexts(id ? { id } : null);
  const path = last && !taskOf(last) ? "/turns" : null;
  const turns = useGet(path, { conversation: key, limit: TURNS }).data?.rows;
  const earlier = useTurnTexts(turns?.find((turn) => turn.woken_as !== "a2a_message") ?? null);
  return taskOf(last) ?? taskOf(earlier);
}

function Earlier({ row, seat, current }) {
  const name = row.key.slice(PREFIX.length);
  const text = useTitle(row);
  return html`<a href=${href("chat", { seat, name })} aria-current=${name === current || null}>
    <span dir="auto">${(row.text ?? text)?.slice(0, 100) ?? "…"}</span>
    <${Time} at=${row.last_at} ago />
  </a>`;
}

function Chats({ agents, query }) {
  const agent = agents.find(({ handle }) => handle === query.seat) ?? agents[0];
  const seat = agent.handle;
  // A new chat gets its address with its first message.
  const fresh = useRef("");
  if (query.name) fresh.current = "";
  else if (!fresh.current.startsWith(`${seat}:`)) fresh.current = newName(seat);
  const name = query.name || fresh.current;
  const earlier = useGet("/conversations", { seat, limit: 200 }, { every: EVERY_S }).data?.rows;
  const asChat = (row) => ({ key: row.conversation, last_at: row.at, text: row.text });
  const waiting = useWaiting(seat).map(asChat);
  const byKey = new Map([...waiting, ...(earlier ?? [])].map((row) => [row.key, row]));
  const chats = [...byKey.values()].filter(({ key }) => key.startsWith(PREFIX)).slice(0, EARLIER);
  const onSent = (sent) => navigate(href("chat", { seat, name: sent }), { replace: true });
  const choose = (event) => navigate(href("chat", { seat: event.target.value }));
  const option = (one) => html`<option value=${one.handle}>${one.name ?? one.handle}</option>`;
  const link = (row) => html`<${Earlier} key=${row.key} row=${row} seat=${seat} current=${name} />`;
  return html`<div class="chat-page">
    <nav class="chat-list" aria-label="Chats">
      <label class="chat-agent">
        <${Avatar} name=${seat} />
        <select aria-label="Agent" value=${seat} onChange=${choose}>
          ${agents.map(option)}
        </select>
      </label>
      <a href=${href("chat", { seat })} aria-current=${!query.name || null}>New chat</a>
      ${chats.map(link)}
    </nav>
    <${Conversation} key="${seat} ${name}" agent=${agent} name=${name} isNew=${!query.name}
      onSent=${onSent} />
  </div>`;
}

export default function Chat({ query }) {
  const seats = useGet("/seats");
  const agents = seats.data?.rows.filter((seat) => seat.kind === "agent");
  return html`<${Page} title="Chat">
    <${Loaded} of=${seats}>
      ${() =>
        agents.length
          ? html`<${Chats} agents=${agents} query=${query} />`
          : html`<${Empty} title="This company has no agent">Add a role to its file.<//>`}
    <//>
  <//>`;
}
