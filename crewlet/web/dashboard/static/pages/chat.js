// A conversation with one agent, and the earlier ones.

import { get, session, useGet, useLoad, useOperator } from "../api.js";
import { Avatar, Empty, Failure, Icon, Loaded, Page, Picker, Time } from "../components.js";
import { notifyFailure, useSeatChoices } from "../components.js";
import { Markdown } from "../components/markdown.js";
import { renameDraft } from "../drafts.js";
import { isMine } from "../inbox.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../lib.js";
import { fileItem, useMayFile } from "../overlays.js";
import { nameOf } from "../roster.js";
import { href, navigate } from "../router.js";
import { causeOf } from "../states.js";
import { act } from "../writes.js";
import { AutomergeField, automergeOf } from "./parts/automerge.js";
import { subjectHref } from "./parts/bits.js";
import { Settled, identity, useSettled } from "./parts/settled.js";
import { useSeats } from "./parts/status.js";
import { Composer, Message, RequestEntry, TRY_AGAIN, Thread } from "./parts/thread.js";
import { TurnEntry, useConversation, useTurnTexts } from "./parts/thread.js";
import { withoutRetries } from "./parts/turns-table.js";
import { WordsSoFar } from "./parts/words-so-far.js";

const PREFIX = "chat:";
const REQUESTS = ["question", "approval", "loop"];
const TURNS = 20;
const MAX_TURNS = 500;
const EARLIER = 8;
const EVERY_S = 10;
const WAITING_EVERY_S = 3;
const TITLE_CHARS = 120;
const WAITING_CHARS = 2000; // of a row of /seats/HANDLE/waiting
const NEAR_END_PX = 160;
const BELOW_END_PX = 76; // the page's margin, and a phone's tabs

export function newName(seat) {
  return `${seat}:${crypto.getRandomValues(new Uint32Array(2)).join("")}`;
}

/** A copy of an outsider's or a program's words must not count as the person's own. A turn that a
 *  colleague's reply has begun may continue any message of the chat. */
async function originOf(conversation, inputs) {
  const found = inputs.length
    ? await Promise.all(inputs.map(({ row }) => get(`/events/${encodeURIComponent(row.id)}`)))
    : (await get("/events/details", { conversation, type: "task_assigned", limit: MAX_TURNS })).rows;
  const marks = ["outsider", "by_machine"].filter((mark) => found.some(({ event }) => event?.[mark]));
  return Object.fromEntries(marks.map((mark) => [mark, true]));
}

/** Files an item whose title is the first line of `asked`, and whose description has both texts. */
function MakeTask({ turn: { seat, conversation }, inputs, answer }) {
  if (!useMayFile()) return null;
  const asked = inputs.map(({ text }) => text).join("\n\n");
  const title = (asked || answer).trim().split("\n")[0].slice(0, TITLE_CHARS);
  const quoted = answer && `${nameOf(seat)} answered in a chat:\n\n${answer.replace(/^/gm, "> ")}`;
  const body = [asked.trim() !== title && asked, quoted].filter(Boolean).join("\n\n");
  const open = (origin) => fileItem({ title, body, assignee: seat, origin });
  const file = () => originOf(conversation, inputs).then(open, notifyFailure);
  return html`<button type="button" class="link" onClick=${file}>Make this a task</button>`;
}

/** `firstTurns` has, by the id of a message, the turn that shows it. A retry has it again. */
function Exchange({ turn, retry, firstTurns, onInputs, children }) {
  // The message stays in view while the texts of its next retry are read.
  const kept = useRef(null);
  const texts = useTurnTexts(turn) ?? kept.current;
  kept.current = texts;
  const inputs = texts?.input.filter(({ row }) => row.type === "task_assigned") ?? [];
  useLayoutEffect(() => onInputs(turn, inputs.map(({ row }) => row.id)), [texts]);
  const said = ({ row, text }) =>
    html`<${Message} key=${row.id} by=${row.source || "operator"} at=${row.at}>
      <${Markdown} text=${text} />
    <//>`;
  if (!texts) return null;
  const task = html`<${MakeTask} turn=${turn} inputs=${inputs} answer=${texts.answer ?? ""} />`;
  return html`${inputs.filter(({ row }) => firstTurns.get(row.id) === turn.series).map(said)}${children}
    <${TurnEntry} turn=${turn} answer=${texts.answer} texts=${texts} retry=${retry}
      action=${task} />
    <${WordsSoFar} turn=${turn} answer=${texts.answer} />`;
}

/** Keep the end of the thread in view while it grows, unless the reader has scrolled away.
 *  On a phone, an agent's page goes on below the thread. */
function useFollowsEnd() {
  /** @type {Ref<HTMLElement>} */
  const element = useRef();
  useEffect(() => {
    let end = 0;
    const observer = new ResizeObserver(() => {
      const wasInView = scrollY + innerHeight > end - NEAR_END_PX;
      end = scrollY + element.current.getBoundingClientRect().bottom;
      if (wasInView) scrollTo(0, Math.max(scrollY, end + BELOW_END_PX - innerHeight));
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

/** The list of waiting messages has only the start of a long one. */
function Queued({ id, by, at, text, isWhole = text.length < WAITING_CHARS }) {
  const whole = useGet(!isWhole && `/events/${encodeURIComponent(id)}`).data?.event?.text;
  const about = isWhole || whole ? " · queued" : " · queued; this is only its start";
  return html`<${Message} by=${by} at=${at} about=${about}><${Markdown} text=${whole ?? text} /><//>`;
}

function WaitsFor({ handle, row }) {
  const to = row.working_on.map(subjectHref).find(Boolean) ?? href("seats", handle);
  return html`<p class="muted small" role="status">
    ${row.waits_for}. ${row.working_on.length > 0 && html`<a href=${to}>Steer that work</a>`}
  </p>`;
}

/** The chat's open requests, with those of the colleagues whom its agent has asked. */
function useRequests(handle, conversation, turns) {
  const load = () => get(`/seats/${encodeURIComponent(handle)}/requests`, { conversation });
  const options = { every: WAITING_EVERY_S, variant: turns[0]?.outcome };
  return useLoad(handle && conversation, load, options).data?.rows;
}

/** Returns the turn that shows each message, by the message's id, and the function with which a
 *  turn reports its messages. `turns` are the newest first. */
function useFirstTurns(turns) {
  const [inputs, setInputs] = useState({});
  const pairs = turns.flatMap(({ series: id }) => (inputs[id] ?? []).map((message) => [message, id]));
  const onInputs = (turn, ids) => setInputs((old) => ({ ...old, [turn.series]: ids }));
  return { firstTurns: new Map(pairs), taken: Object.values(inputs).flat(), onInputs };
}

/** A resumed turn keeps its place in the thread, so the requests that it has settled go inside it. */
function pastEntries(turns, settled, { retry, ...shared }) {
  const view = (one) => html`<${Settled} key=${identity(one.question)} ...${one} />`;
  const isFor = (turn) => (one) => one.question.turn_id === turn.id;
  const timeOf = (one) => Date.parse(one.question.since);
  const isShown = (one) => timeOf(one) >= Date.parse(turns.at(-1)?.started_at);
  return [
    ...turns.map((turn, index) => ({
      at: Date.parse(turn.started_at),
      view: html`<${Exchange} key=${turn.series} turn=${turn} retry=${index === 0 && retry} ...${shared}>
        ${settled.filter(isFor(turn)).map(view)}
      <//>`,
    })),
    ...settled
      .filter((one) => isShown(one) && !turns.some((turn) => isFor(turn)(one)))
      .map((one) => ({ at: timeOf(one), view: view(one) })),
  ];
}

function EarlierTurns({ conversation, limit, setLimit }) {
  if (limit >= MAX_TURNS) {
    return html`<a href=${href("conversations", conversation)}>Read the earlier messages</a>`;
  }
  return html`<button type="button" class="link" onClick=${() => setLimit(limit + TURNS)}>
    Show earlier messages
  </button>`;
}

/** Without an `agent`, the seat `handle` has left the company. */
export function Conversation({ agent, handle = agent.handle, name, isNew, onSent }) {
  const conversation = PREFIX + name;
  const [limit, setLimit] = useState(TURNS);
  const [sent, setSent] = useState([]);
  const [answers, setAnswers] = useState([]);
  const { page, turns: all, rows: inInbox } = useConversation(conversation, limit);
  const turns = withoutRetries(all);
  const { taken, ...inputs } = useFirstTurns(turns);
  const requests = useRequests(agent && handle, conversation, turns) ?? [];
  // The record has an answer a moment after the node has taken it.
  const recorded = useSettled(conversation, turns, requests.map(identity));
  const settled = new Map([...answers, ...recorded].map((one) => [identity(one.question), one]));
  const isOther = (row) => !requests.some((one) => one.id === row.id);
  const rows = [...inInbox.filter(isOther), ...requests].filter((row) => !settled.has(identity(row)));
  const [only, ...more] = rows.filter((row) => REQUESTS.includes(row.kind));
  const question = only?.kind === "question" && !more.length && isMine(only) ? only : null;
  const seat = useSeats().get(handle);
  const sender = session.use().person ?? "operator";
  async function send(acting, text, chat, more = {}) {
    const message = { handle, text, sender, conversation: chat, for_chat: true, ...more };
    const [{ event_id: id }] = await acting("send", message);
    setSent((old) => [...old, { id, text, by: sender, at: Date.now(), isWhole: true }]);
  }
  async function run({ text, chat, asked, ...values }, form) {
    const more = automergeOf(values);
    if (!asked) return send(form.act, text, chat, more).then(() => chat);
    await form.act("run.answer", { handle: asked.handle, run_id: asked.id, text, ...more });
    setAnswers((old) => [...old, { question: asked, text, by: sender, at: Date.now() }]);
    return chat;
  }
  function done(chat) {
    if (isNew) renameDraft(`chat ${handle} `, `chat ${handle} ${chat}`);
    onSent(chat);
  }
  const retry = agent && (() => send(act, TRY_AGAIN, name));
  const last = (view) => ({ at: Number.MAX_SAFE_INTEGER, view });
  const waiting = useWaiting(handle).filter(
    (row) => row.conversation === conversation && !taken.includes(row.event_id),
  );
  const earlier = waiting.map((row) => ({ ...row, id: row.event_id, by: row.sender || "operator" }));
  const queued = new Map([...earlier, ...sent].map((one) => [one.id, one]));
  const entries = [
    ...pastEntries(turns, [...settled.values()], { retry, ...inputs }),
    ...rows.map((row) => last(html`<${RequestEntry} key=${row.id} row=${row} />`)),
    ...[...queued.values()]
      .filter(({ id }) => !taken.includes(id))
      .map((one) => last(html`<${Queued} key=${one.id} ...${one} />`)),
  ];
  const mayWrite = useOperator() && agent;
  return html`<div class="stack chat-thread" ref=${useFollowsEnd()}>
    <${Failure} error=${page.error} retry=${page.reload} />
    ${page.data?.cursor && html`<${EarlierTurns} ...${{ conversation, limit, setLimit }} />`}
    ${!entries.length && !page.loading &&
    html`<${Empty} icon="message-circle" title="Chat with ${nameOf(handle)}">
      ${mayWrite && "It has its tools, and remembers this conversation."}
    <//>`}
    <${Thread} entries=${entries} />
    ${!seat?.held && waiting[0]?.waits_for &&
    html`<${WaitsFor} handle=${handle} row=${waiting[0]} />`}
    ${seat?.held && !rows.length &&
    html`<p class="banner warn" role="status">
      ${causeOf(seat.state)}, so messages wait.${" "}
      <a href=${href("seats", handle)}>Open ${nameOf(handle)}</a>
    </p>`}
    ${agent
      ? html`<${Composer} about="Message" draft="chat ${handle} ${isNew ? "" : name}" enterSends
          title="Message to ${nameOf(handle)}" initial=${{ chat: name, asked: question }}
          placeholder="${question ? "Answer" : "Write to"} ${nameOf(question?.handle ?? handle)}…"
          label=${question ? "Send answer" : "Send"} run=${run} onDone=${done}>
          <${AutomergeField} />
        <//>`
      : html`<p class="banner warn">
          <bdi>${handle}</bdi> is not an agent of the company now, so you cannot write here.
        </p>`}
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

function ChatList({ seat, current }) {
  const [shown, setShown] = useState(EARLIER);
  const page = useGet("/conversations", { seat, limit: 200 }, { every: EVERY_S }).data;
  const asChat = (row) => ({ key: row.conversation, last_at: row.at, text: row.text });
  const waiting = useWaiting(seat).map(asChat);
  const byKey = new Map([...waiting, ...(page?.rows ?? [])].map((row) => [row.key, row]));
  const chats = [...byKey.values()].filter(({ key }) => key.startsWith(PREFIX));
  const link = (row) => html`<${Earlier} key=${row.key} row=${row} seat=${seat} current=${current} />`;
  return html`${chats.slice(0, shown).map(link)}
    ${chats.length > shown
      ? html`<button type="button" class="ghost" onClick=${() => setShown(shown + 3 * EARLIER)}>
          Older chats (${chats.length - shown})
        </button>`
      : page?.cursor && html`<a href=${href("conversations", { seat })}>Older conversations</a>`}`;
}

function Chats({ agents, query }) {
  const seat = query.seat || agents[0].handle;
  const agent = agents.find(({ handle }) => handle === seat);
  // A new chat gets its address with its first message.
  const fresh = useRef("");
  if (query.name) fresh.current = "";
  else if (!fresh.current.startsWith(`${seat}:`)) fresh.current = newName(seat);
  const name = query.name || fresh.current;
  const onSent = (sent) => navigate(href("chat", { seat, name: sent }), { replace: true });
  const choices = useSeatChoices({ wanted: ({ kind }) => kind === "agent" });
  return html`<div class="chat-page">
    <nav class="chat-list" aria-label="Chats">
      <${Picker} class="chat-agent" label="Agent" ...${choices} chosen=${[seat]}
        onPick=${(handle) => navigate(href("chat", { seat: handle }))}>
        <${Avatar} name=${seat} size="sm" /><span class="grow cut">${agent?.name ?? seat}</span>
        <${Icon} name="chevron-down" />
      <//>
      ${agent &&
      html`<a href=${href("chat", { seat })} aria-current=${!query.name || null}>New chat</a>`}
      <${ChatList} key=${seat} seat=${seat} current=${name} />
    </nav>
    <${Conversation} key="${seat} ${name}" agent=${agent} handle=${seat} name=${name}
      isNew=${!query.name} onSent=${onSent} />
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
