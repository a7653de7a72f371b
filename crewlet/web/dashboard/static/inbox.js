// What waits for a person. The frame reads it once, for the menu, the inbox, cards and threads.

import { epoch, get, session, useLoad } from "./api.js";
import { store, useEffect } from "./lib.js";
import { frames, useNews } from "./live.js";
import { announce } from "./frame/notifications.js";
import { nameOf } from "./roster.js";
import { INBOX_KINDS } from "./routes.js";
import { capital, word } from "./words.js";

const EVERY_S = 5;
const NEWS_MS = 2000;
const REQUESTS = ["sandbox_clarification_requested", "dead_letter_stored"];
const NEED_A_PERSON = ["setup", "budget", "no_handler"];
const OF_ITEMS = ["asked", "review", "assigned", "unassigned", "stalled"];

/** The result of `useLoad`: the report's `needs_you` by kind, and its `stuck` items. `data.rows`
 *  are the requests and failures, and `data.added` the sections of `INBOX_KINDS`. */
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
  if (role === "viewer") return false;
  if (login && !person && role !== "admin") return kind === "failed"; // no request can name them
  const forAnyone = kind === "failed" || (kind === "question" && !people.length);
  return !person || forAnyone || people.includes(person);
}

/** A feature that is off, or that this session may not read, has no rows. */
async function addedSection([kind, file], todo) {
  const { title, icon, load, default: Row } = await import(`./pages/inbox/${file}.js`);
  const loaded = (await load?.().catch(() => null)) ?? [];
  return { title, icon, Row, rows: [...todo.filter((row) => row.kind === kind), ...loaded] };
}

async function read() {
  const [report] = (await get("/report", { history: "false" })).rows;
  const all = report.needs_you;
  const of = (kind) => all.filter((row) => row.kind === kind);
  const items = (kind) => of(kind).map((need) => ({ ...need.item, need }));
  const others = ["held", "alarm", ...OF_ITEMS, ...Object.keys(INBOX_KINDS)];
  return {
    ...Object.fromEntries(OF_ITEMS.map((kind) => [kind, items(kind)])),
    rows: all.filter((row) => !others.includes(row.kind)),
    added: await Promise.all(Object.entries(INBOX_KINDS).map((kind) => addedSection(kind, all))),
    held: of("held"),
    alarms: of("alarm").filter((row) => !row.tasks?.length),
    unfinished: of("alarm").filter((row) => row.tasks?.length),
    stuck: report.stuck.filter((row) => row.key),
    missing: report.coverage.missing,
  };
}

const reading = new Map();

/** A silent node makes a read slower than news arrives, so news joins the read that is under way.
 *  An act does not, because that read may be older than the act. */
function readOnce() {
  const acts = epoch.get();
  if (!reading.has(acts)) reading.set(acts, read().finally(() => reading.delete(acts)));
  return reading.get(acts);
}

/** All that counts, as [id, one line]. My own items and a backlog are no news, so they do not. */
function linesOf({ rows, held, alarms, unfinished, asked, review, stalled, added }) {
  const request = ({ handle, id, kind }) =>
    [`${handle} ${id}`, `${nameOf(handle)} ${HEADLINES.get(kind) ?? "waits for you"}`];
  return [
    ...rows.filter(isMine).map(request),
    ...held
      .filter(({ code }) => NEED_A_PERSON.includes(code))
      .map(({ handle }) => [`held ${handle}`, `${nameOf(handle)} cannot work`]),
    ...alarms.map(({ code }) => [`alarm ${code}`, capital(word("alarm", code))]),
    ...unfinished.map(({ id, handle }) => [id, `${nameOf(handle)} left work unfinished`]),
    ...asked
      .filter(({ need }) => isMine(need))
      .map(({ key, title }) => [`asked ${key}`, `A question on ${key}: ${title}`]),
    ...review.map(({ key, title }) => [`review ${key}`, `${key} is in review: ${title}`]),
    ...stalled.map(({ key, title }) => [`stalled ${key}`, `${key} has stalled: ${title}`]),
    ...added.flatMap((one) => one.rows.map(({ id }) => [`${one.title} ${id}`, one.title])),
  ];
}

export function useInboxOfNode() {
  const options = { every: EVERY_S, variant: useNews("", NEWS_MS), unseen: true };
  const result = useLoad("inbox", readOnce, options);
  const { data, error, reload } = result;
  useEffect(() => {
    inbox.set(result);
    if (!data) return;
    const lines = session.get().role === "viewer" ? [] : linesOf(data);
    waiting.set(lines.length);
    announce(lines, Object.keys(data.missing).join());
  }, [data, error]);
  // A browser slows the timers of a hidden tab down to one a minute, but not its socket.
  useEffect(() => {
    const isRequest = (row) => REQUESTS.includes(row.type);
    return frames.watch(() => document.hidden && frames.get().events?.some(isRequest) && reload());
  }, []);
}
