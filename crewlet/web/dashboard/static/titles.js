// The titles of items, for lists that know only their keys.

import { get } from "./api.js";
import { domains } from "./domains.js";
import { store, useEffect } from "./lib.js";

const FRESH_MS = 60_000;
const RECENT = 200;
const SINGLY = 3;
const KEPT = 2000;

/** Items by key, as `{key, title, state}`. */
export const known = store(new Map());

const asked = new Map();
const wanted = new Set();
let listedAt = 0;
let reading = false;

function keep(items) {
  const entries = items.map(({ key, title, state }) => [key, { key, title, state }]);
  known.set(new Map([...known.get(), ...entries].slice(-KEPT)));
}

/** One request gives the items that changed last, which most lists are about. */
export async function readRecent() {
  if (Date.now() - listedAt < FRESH_MS || !domains.get().tracker) return;
  listedAt = Date.now();
  const query = { order: "changed", limit: RECENT, read_level: "stale" };
  const { items } = await get("/work", query).catch(() => ({ items: [] }));
  for (const { key } of items) {
    wanted.delete(key);
    asked.set(key, listedAt);
  }
  keep(items);
}

async function readWanted() {
  if (wanted.size > SINGLY) await readRecent();
  for (const key of wanted) {
    const query = { comments: 1, read_level: "stale" };
    const item = await get(`/work/${encodeURIComponent(key)}`, query).catch(() => null);
    if (item) keep([{ ...item, key }]); // a moved item still answers to its old key
    wanted.delete(key);
  }
  reading = false;
}

/** Undefined until the title is read, and for an item that is gone. */
export function useTitle(key) {
  useEffect(() => {
    if (!key || Date.now() - (asked.get(key) ?? 0) < FRESH_MS) return;
    if (asked.size > KEPT) asked.clear();
    asked.set(key, Date.now());
    wanted.add(key);
    if (!reading) setTimeout(readWanted);
    reading = true;
  }, [key]);
  return known.use().get(key)?.title;
}
