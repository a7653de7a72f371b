// Text that is typed and not yet sent. It stays in this browser until it is sent or its author
// logs out.

import { session } from "./api.js";

const KEY = "crewlet.drafts";
const KEPT = 30;

function all() {
  try {
    return new Map(JSON.parse(localStorage.getItem(KEY)) ?? []);
  } catch {
    return new Map(); // the browser forbids storage, or the value is damaged
  }
}

function keyOf(name) {
  const { login, person } = session.get();
  return JSON.stringify([location.pathname, login ?? person, name]);
}

export function draftOf(name) {
  return all().get(keyOf(name));
}

/** Null removes the draft. Beyond the limit, the one that was changed longest ago is removed. */
export function saveDraft(name, value) {
  const drafts = all();
  drafts.delete(keyOf(name));
  if (value) drafts.set(keyOf(name), value);
  try {
    localStorage.setItem(KEY, JSON.stringify([...drafts].slice(-KEPT)));
  } catch {
    // The storage is full or forbidden, so the draft lasts only while its form is open.
  }
}

export function dropDrafts() {
  localStorage.removeItem(KEY);
}
