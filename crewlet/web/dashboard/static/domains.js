// Reads and writes of the state logs' domains: the level, own positions and operation ids.

import { ApiError, get, refresh, request, useGet, useLoad } from "./api.js";
import { notify } from "./components.js";
import { store, useEffect, useRef } from "./lib.js";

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

// By domain: the position of this tab's last write, and the highest that it has written or read.
const written = {};
const seen = {};

function raise(floors, domain, position) {
  if (!floors[domain] || byPosition(position, floors[domain]) > 0) floors[domain] = position;
}

async function readAtLevel(domain, path, query) {
  const chosen = level.get();
  // `session` requires a position, and a new tab has none yet.
  if (chosen === "session" && !seen[domain]) raise(seen, domain, (await get(path, query)).position);
  const floor = (chosen === "session" ? seen : written)[domain];
  const freshness = { read_level: chosen, min_position: floor && token(floor) };
  const answer = await get(path, { ...query, ...freshness });
  raise(seen, domain, answer.position);
  return answer;
}

/** Run `load(read)` now and every few seconds; `read(path, query)` reads at the chosen level.
 *  Returns what `useGet` does, and all `answers` that the data was made of. Another `subject`
 *  discards the data, and another `variant` keeps it until the new data is there. */
export function useReading(domain, subject, load, { variant = null, every = REFRESH_S } = {}) {
  async function loadWithAnswers() {
    const answers = [];
    const data = await load(async (path, query) => {
      const answer = await readAtLevel(domain, path, query);
      answers.push(answer);
      return answer;
    });
    return { data, answers, at: new Date().toISOString() };
  }
  const options = { every, variant: JSON.stringify(variant) };
  const result = useLoad(JSON.stringify([domain, subject]), loadWithAnswers, options);
  const gone = [400, 404].includes(result.error?.status);
  return { ...result, data: undefined, answers: [], ...(gone ? {} : result.data) };
}

/** Read up to `count` rows of a listing's `field`, passing each `next` as the argument `cursor`. */
export async function readRows(read, path, query, { field, count, cursor = "after" }) {
  const rows = [];
  let answer, more;
  do {
    const limit = Math.min(MAX_ROWS, count - rows.length);
    answer = await read(path, { ...query, limit, [cursor]: answer?.next });
    rows.push(...answer[field]);
    more = answer.more ?? answer.next != null;
  } while (more && rows.length < count);
  return { rows, more, last: answer };
}

/** A UUID of version 7. */
function newOpId() {
  const bytes = crypto.getRandomValues(new Uint8Array(10));
  bytes[0] = 0x70 | (bytes[0] & 0x0f);
  bytes[2] = 0x80 | (bytes[2] & 0x3f);
  const random = [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  const digits = Date.now().toString(16).padStart(12, "0") + random;
  return digits.replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}

function unsettled(why) {
  const advice = "The change may have been made. Send it again unchanged: it takes effect once.";
  return new ApiError(0, "unsettled", `${why} ${advice}`);
}

/** Returns `write(method, path, body, version)`, which throws unless the write took effect.
 *  The repeat of a write that has no final outcome yet has the same operation id. */
export function useWrite(domain) {
  const open = useRef(new Map());
  return async function write(method, path, body, version) {
    const call = JSON.stringify([method, path, body, version]);
    if (!open.current.has(call)) open.current.set(call, newOpId());
    const headers = version ? { "If-Match": `"${version}"` } : {};
    try {
      const sent = { ...body, op_id: open.current.get(call) };
      const answer = await request(method, path, sent, headers);
      if (answer.position) {
        for (const floors of [written, seen]) raise(floors, domain, parsed(answer.position));
      }
      if (answer.outcome === "pending") throw unsettled("This node has not applied it yet.");
      if (answer.outcome === "unknown") throw unsettled("The broker did not confirm it.");
      open.current.delete(call);
      if (domain === "tracker" && answer.note) notify(answer.note, "bad");
      return answer;
    } catch (error) {
      if (isFinal(error)) open.current.delete(call);
      throw error.code === "unreachable" ? unsettled(error.message) : error;
    } finally {
      refresh();
    }
  };
}

/** Whether the error settles the operation. Other refusals say nothing of an earlier attempt. */
function isFinal({ status, code }) {
  const spent = ["abandoned", "overtaken", "superseded", "op_reused"];
  return [400, 404, 409, 412].includes(status) || spent.includes(code);
}
