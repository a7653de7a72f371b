// Reads a chat. Its latest and its earlier parts are read in the same way, into one record.

import { get, useLoad } from "../../api.js";
import { useRef, useState } from "../../lib.js";

const PAGE = 20;
const MOST_PAGES = 25;
const ROWS = 500;
const EVERY_S = 4;
const SKEW_MS = 5000; // between the clocks of two nodes, and between a send and its record

/** The record of a part of a chat. `exchanges` are its messages, the oldest first. `turns` and the
 *  `events` of requests to people are those of their period. `before` leads to the earlier part. */
const NOTHING = { exchanges: [], turns: [], events: [], before: "", complete: true, erased: false };

export const isOpen = ({ state }) => state === "waiting" || state === "running";

const timeOf = ({ at }) => Date.parse(at);

/** Of two rows with one id, the later counts, in the place of the earlier. */
const unique = (rows, idOf) => [...new Map(rows.map((row) => [idOf(row), row])).values()];

function joined(earlier, later) {
  const both = (list, idOf) => unique([...earlier[list], ...later[list]], idOf);
  return {
    ...earlier,
    exchanges: both("exchanges", (one) => one.event_id),
    turns: both("turns", (one) => one.id),
    events: both("events", (one) => one.row.id),
    complete: earlier.complete && later.complete,
  };
}

/** Read the pages before the cursor `before`, until `isEnough` holds for the oldest message. */
async function readExchanges({ handle, conversation }, before, isEnough) {
  const path = `/history/${encodeURIComponent(handle)}`;
  let part = { ...NOTHING, before };
  for (let pages = 0; pages < MOST_PAGES; pages++) {
    const [page] = (await get(path, { conversation, limit: PAGE, before: part.before })).rows;
    part = joined({ ...NOTHING, ...page }, part);
    if (!part.before || (part.exchanges.length && isEnough(part.exchanges[0]))) break;
  }
  return part;
}

async function readAll(path, query) {
  const rows = [];
  let cursor = "";
  for (let pages = 0; pages < MOST_PAGES && (cursor || !pages); pages++) {
    const page = await get(path, { ...query, limit: ROWS, cursor });
    rows.push(...page.rows);
    cursor = page.cursor;
  }
  return rows;
}

/** Add the turns and the requests from the part's first message `until` that time. */
async function withTurns({ handle, conversation }, part, known, until = null) {
  if (!part.exchanges.length) return part;
  const period = { since: new Date(timeOf(part.exchanges[0]) - SKEW_MS).toISOString(), until };
  const turns = await readAll("/turns", { seat: handle, conversation, ...period });
  // A colleague's turn is in no conversation, but it has the trace of the turn that asked.
  const isRead = ({ id }) => known.turns.some((turn) => turn.id === id && turn.ended_at);
  const isLatest = (at) => !at && !until;
  const asking = turns.filter((turn, at) => isLatest(at) || (turn.woken_as === "a2a_message" && !isRead(turn)));
  const traces = [...new Set(asking.map((turn) => turn.trace_id))].map((trace) => ({ trace }));
  const events = [];
  for (const filter of [{ conversation, ...period }, ...traces]) {
    events.push(...(await readAll("/events/details", { ...filter, type: "sandbox_*" })));
  }
  return { ...part, turns, events: events.filter(({ event }) => event) };
}

/** Read the end of the chat again, back to its oldest open message. So a send costs the same in a
 *  chat of any length. What the node no longer has, as after an erasure, leaves the record. */
async function withLatest(chat, known) {
  const placeOf = ({ event_id: id }) => known.exchanges.findIndex((one) => one.event_id === id);
  function isEnough(oldest) {
    if (isOpen(oldest)) return false;
    if (!known.exchanges.length || timeOf(oldest) < timeOf(known.exchanges[0])) return true;
    return placeOf(oldest) >= 0 && !known.exchanges.slice(0, placeOf(oldest)).some(isOpen);
  }
  const latest = await withTurns(chat, await readExchanges(chat, "", isEnough), known);
  const [first] = latest.exchanges;
  if (!first) return latest;
  if (placeOf(first) > 0 && latest.before) {
    return joined({ ...known, exchanges: known.exchanges.slice(0, placeOf(first)) }, latest);
  }
  // The requests of colleagues are not read a second time.
  return joined({ ...latest, events: known.events.filter(({ row }) => timeOf(row) >= timeOf(first)) }, latest);
}

async function withEarlier(chat, known) {
  if (!known.before) return known;
  const part = await readExchanges(chat, known.before, (oldest) => !isOpen(oldest));
  return joined(await withTurns(chat, part, known, known.exchanges[0]?.at), known);
}

/** Returns what `useLoad` does, with the `record` in place of its data. `news` reads it again.
 *  `more()` reads the earlier part, and `add(exchange)` shows a sent message until it is read. */
export function useChat(handle, conversation, news) {
  const state = useRef({ record: NOTHING, sent: [], queue: Promise.resolve(), asked: 0, anew: false }).current;
  /** @type {State<Attempt>} */
  const [earlier, setEarlier] = useState({});
  const [, setAdded] = useState(null);
  // One read at a time, or a slow one could bring back what a later one has found erased.
  function change(read) {
    const step = async () => void (state.record = await read({ handle, conversation }, state.record));
    state.queue = state.queue.then(step, step);
    return state.queue;
  }
  async function load() {
    const [own, began] = [++state.asked, Date.now()];
    await change((chat, known) => (own === state.asked ? withLatest(chat, state.anew ? NOTHING : known) : known));
    if (own !== state.asked) return false;
    state.anew = false;
    const ids = new Set(state.record.exchanges.map((one) => one.event_id));
    state.sent = state.sent.filter((one) => !ids.has(one.event_id) && timeOf(one) > began - SKEW_MS);
    return true;
  }
  const latest = useLoad(conversation, load, { every: EVERY_S, variant: news });
  function more() {
    setEarlier({ busy: true });
    change(withEarlier).then(() => setEarlier({}), (error) => setEarlier({ error }));
  }
  function reload() {
    state.anew = !state.record.complete;
    latest.reload();
  }
  function add(message) {
    state.sent = [...state.sent, { ...message, at: new Date().toISOString(), state: "waiting" }];
    setAdded(message);
  }
  const { record, sent } = state;
  const isUnread = ({ event_id: id }) => !record.exchanges.some((one) => one.event_id === id);
  const exchanges = [...record.exchanges, ...sent.filter(isUnread)];
  return { ...latest, record: { ...record, exchanges }, earlier, more, reload, add };
}
