// What waits for a person. The frame reads it once, for the menu, the inbox, cards and threads.

import { get, session, useLoad } from "./api.js";
import { domains } from "./domains.js";
import { store, useEffect } from "./lib.js";
import { frames, seatsNow, useNews } from "./live.js";
import { announce } from "./notifications.js";
import { nameOf } from "./roster.js";
import { INBOX_KINDS } from "./routes.js";

const EVERY_S = 5;
const NEWS_MS = 2000;
const REQUESTS = ["sandbox_clarification_requested", "dead_letter_stored"];
const NEED_A_PERSON = ["setup", "budget", "no_handler"];

/** The result of `useLoad`. `data.rows` are the requests and failures of /todo. `data.asked`,
 *  `data.review` and `data.assigned` are items, and `data.added` the sections of `INBOX_KINDS`. */
export const inbox = store({ loading: true });

/** The number of things that wait for the person at this browser. */
export const waiting = store(0);

export const HEADLINES = new Map([
  ["approval", "needs your approval"],
  ["question", "has a question"],
  ["loop", "may be in a loop"],
  ["failed", "could not finish"],
]);

/** Whether the node would take this session's answer to a row of /todo. */
export function isMine({ kind, people }) {
  const { person, login, role } = session.get();
  if (login && !person && role !== "admin") return kind === "failed"; // no request can name them
  const forAnyone = kind === "failed" || (kind === "question" && !people.length);
  return !person || forAnyone || people.includes(person);
}

/** A feature that is off, or that this session may not read, has no rows. */
async function addedSection([kind, file], todo) {
  const { title, icon, load, default: Row } = await import(`./pages/parts/${file}.js`);
  const loaded = (await load?.().catch(() => null)) ?? [];
  return { title, icon, Row, rows: [...todo.filter((row) => row.kind === kind), ...loaded] };
}

async function read(person, hasTracker) {
  let unread = null;
  async function items(filter) {
    if (!filter || !hasTracker) return [];
    const failed = (error) => void (unread = error);
    return (await get("/work", { ...filter, read_level: "stale" }).catch(failed))?.items ?? [];
  }
  const [{ rows }, asked, review, own] = await Promise.all([
    get("/todo"),
    items(person && { asked_of: person }),
    items({ state: "review" }),
    items(person && { assignee: person }),
  ]);
  return {
    rows: rows.filter((row) => !Object.hasOwn(INBOX_KINDS, row.kind)),
    added: await Promise.all(Object.entries(INBOX_KINDS).map((kind) => addedSection(kind, rows))),
    assigned: own.filter((item) => ["todo", "doing"].includes(item.state)),
    asked,
    review,
    unread,
    hasItems: hasTracker && !unread,
  };
}

/** All that counts, as [id, one line]. Work that is assigned to me is no news, so it does not. */
function linesOf({ rows, asked, review, added }) {
  const held = [...seatsNow().values()].filter((seat) => NEED_A_PERSON.includes(seat.state));
  const request = ({ handle, id, kind }) =>
    [`${handle} ${id}`, `${nameOf(handle)} ${HEADLINES.get(kind) ?? "waits for you"}`];
  return [
    ...rows.filter(isMine).map(request),
    ...held.map(({ handle }) => [`held ${handle}`, `${nameOf(handle)} cannot work`]),
    ...asked.map(({ key, title }) => [`asked ${key}`, `A question on ${key}: ${title}`]),
    ...review.map(({ key, title }) => [`review ${key}`, `${key} is in review: ${title}`]),
    ...added.flatMap((one) => one.rows.map(({ id }) => [`${one.title} ${id}`, one.title])),
  ];
}

export function useInboxOfNode() {
  const { person } = session.use();
  const hasTracker = Boolean(domains.use().tracker);
  const variant = `${hasTracker} ${useNews("", NEWS_MS)}`;
  const options = { every: EVERY_S, variant, unseen: true };
  const result = useLoad("inbox", () => read(person, hasTracker), options);
  const { data, error, reload } = result;
  useEffect(() => {
    inbox.set(result);
    if (!data) return;
    const lines = linesOf(data);
    waiting.set(lines.length);
    announce(lines, `${data.hasItems} ${seatsNow().size > 0}`);
  }, [data, error]);
  // A browser slows the timers of a hidden tab down to one a minute, but not its socket.
  useEffect(() => {
    const isRequest = (row) => REQUESTS.includes(row.type);
    return frames.watch(() => document.hidden && frames.get().events?.some(isRequest) && reload());
  }, []);
}
