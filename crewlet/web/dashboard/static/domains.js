// Reads of the state logs' domains: the level, and the positions that this tab has seen.

import { get, refresh, useGet, useLoad } from "./api.js";
import { hasDraftHere } from "./drafts.js";
import { store, useEffect } from "./lib.js";

const REFRESH_S = 3;
const DOMAINS_REFRESH_S = 10;
const MAX_ROWS = 500;
const LEVEL_KEY = "crewlet-read-level";

export const ITEM_KEY = /^[a-z]\w{0,31}-\d{1,12}$/i;

export const LEVELS = ["stale", "session", "linearizable", "consistent_prefix"];

/** The projects or spaces of each domain that the company uses: `{tracker: ["ENG"]}`. */
export const domains = store({});

/** Whether other nodes can join this one. If not, nothing about nodes and copies is shown. */
export const isFleet = store(false);

/** Whether the node merges the work of any seat. */
export const hasMerges = store(false);

/** Keep `domains` current: a revision can turn a domain on or off. */
export function useDomainsOfNode() {
  const status = useGet("/status", null, { every: DOMAINS_REFRESH_S }).data?.rows[0];
  const used = status && JSON.stringify(status.domains ?? {});
  useEffect(() => {
    if (used) domains.set(JSON.parse(used));
  }, [used]);
  useEffect(() => {
    if (status) isFleet.set(status.fleet ?? true);
  }, [used, status?.fleet]);
  useEffect(() => {
    if (status) hasMerges.set(status.merges ?? false);
  }, [used, status?.merges]);
}

function storedLevel() {
  try {
    return sessionStorage.getItem(LEVEL_KEY);
  } catch {
    return null; // the browser forbids storage
  }
}

export const level = store(LEVELS.includes(storedLevel()) ? storedLevel() : "stale");

export function chooseLevel(chosen) {
  level.set(chosen);
  try {
    sessionStorage.setItem(LEVEL_KEY, chosen);
  } catch {
    // The choice then lasts until a reload.
  }
  refresh();
}

export function token({ stream, generation, seq }) {
  return `${stream}@${generation}:${seq}`;
}

function parsed(text) {
  const [, stream, generation, seq] = /^(.*)@(\d+):(\d+)$/.exec(text);
  return { stream, generation: Number(generation), seq: Number(seq) };
}

export function byPosition(a, b) {
  return a.generation - b.generation || a.seq - b.seq;
}

// By the first segment of a domain's paths: the position of this tab's last write, and the highest
// that it has written or read.
const written = {};
const seen = {};

const rootOf = (path) => path.split("/")[1];

function raise(floors, root, position) {
  if (!floors[root] || byPosition(position, floors[root]) > 0) floors[root] = position;
}

/** Later reads below `path` wait for the write at `position`. */
export function noteWrite(path, position) {
  for (const floors of [written, seen]) raise(floors, rootOf(path), parsed(position));
}

/** Read at the chosen level. */
export async function read(path, query) {
  const root = rootOf(path);
  const chosen = level.get();
  // `session` requires a position, and a new tab has none yet.
  if (chosen === "session" && !seen[root]) raise(seen, root, (await get(path, query)).position);
  const floor = (chosen === "session" ? seen : written)[root];
  const freshness = { read_level: chosen, min_position: floor && token(floor) };
  const answer = await get(path, { ...query, ...freshness });
  raise(seen, root, answer.position);
  return answer;
}

/** Run `load(read)` now and every few seconds; `read(path, query)` reads at the chosen level.
 *  Returns what `useGet` does, and all `answers` that the data was made of. Another `subject`
 *  discards the data, and another `variant` keeps it until the new data is there. */
export function useReading(domain, subject, load, { variant = null, every = REFRESH_S } = {}) {
  async function loadWithAnswers() {
    const answers = [];
    const data = await load(async (path, query) => {
      const answer = await read(path, query);
      answers.push(answer);
      return answer;
    });
    return { data, answers, at: new Date().toISOString() };
  }
  const options = { every, variant: JSON.stringify(variant) };
  const result = useLoad(JSON.stringify([domain, subject]), loadWithAnswers, options);
  // A page whose subject was deleted stays below the error while the person has text on it.
  const gone = [400, 404].includes(result.error?.status) && !hasDraftHere();
  return { ...result, data: undefined, answers: [], ...(gone ? {} : result.data) };
}

/** Read up to `count` rows of a listing's `field`, passing each `next` as the argument `cursor`. */
export async function readRows(reader, path, query, { field, count, cursor = "after" }) {
  const rows = [];
  let answer, more;
  do {
    const limit = Math.min(MAX_ROWS, count - rows.length);
    answer = await reader(path, { ...query, limit, [cursor]: answer?.next });
    rows.push(...answer[field]);
    more = answer.more ?? answer.next != null;
  } while (more && rows.length < count);
  return { rows, more, last: answer };
}

/** Read what an edit is merged with: no change that was confirmed before is missing. */
export function readLatest(path, query) {
  return get(path, { ...query, read_level: "linearizable" });
}
