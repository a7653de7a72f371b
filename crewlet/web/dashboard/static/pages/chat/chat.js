// The page Chat: an agent's chats, and the one that is open.

import { get, useGet, useLoad } from "../../api.js";
import { Avatar, Empty, Icon, Loaded, Page, Picker, Time, useSeatChoices } from "../../components.js";
import { html, useRef, useState } from "../../lib.js";
import { useNews } from "../../live.js";
import { href, navigate } from "../../router.js";
import { Erase } from "../activity/erase.js";
import { chatTitle } from "../parts/subject.js";
import { Conversation, PREFIX, useWaiting } from "./open-chat.js";

const EARLIER = 8;
const EVERY_S = 10;
const NEWS_MS = 2000;

export function newName(seat) {
  return `${seat}:${crypto.getRandomValues(new Uint32Array(2)).join("")}`;
}

function Earlier({ row, seat, current }) {
  const name = row.key.slice(PREFIX.length);
  return html`<a href=${href("chat", { seat, name })} aria-current=${name === current || null}>
    <span dir="auto">${chatTitle(row)}</span>
    <${Time} at=${row.last_at} ago />
  </a>`;
}

function ChatList({ seat, current }) {
  const [shown, setShown] = useState(EARLIER);
  const load = () => get("/conversations", { seat, limit: 200 });
  const page = useLoad(seat, load, { every: EVERY_S, variant: useNews(PREFIX + current, NEWS_MS) }).data;
  const asChat = (row) => ({ key: row.conversation, last_at: row.at, title: row.text });
  const waiting = useWaiting(seat).map(asChat);
  const byKey = new Map([...waiting, ...(page?.rows ?? [])].map((row) => [row.key, row]));
  const isListed = ({ key, erased }) => key.startsWith(PREFIX) && (!erased || key === PREFIX + current);
  const chats = [...byKey.values()].filter(isListed);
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
  const seat = query.seat || agents?.[0]?.handle;
  const erase = query.name && seat &&
    html`<${Erase} key=${query.name} conversation=${PREFIX + query.name} seats=${[seat]} />`;
  return html`<${Page} title="Chat" actions=${erase}>
    <${Loaded} of=${seats}>
      ${() =>
        agents.length
          ? html`<${Chats} agents=${agents} query=${query} />`
          : html`<${Empty} title="This company has no agent"><a href="#/team">Hire one</a><//>`}
    <//>
  <//>`;
}
