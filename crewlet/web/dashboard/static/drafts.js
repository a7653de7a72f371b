// What is typed into a form and not yet confirmed. Each draft belongs to one tab at a time.
//
// A draft is `{key, user, name, title, place, tab, at, base, typed, choices, sent, preview}`:
// - `base` is `{values, version}`, what the form began from, and `typed` has the values that differ;
// - `choices` names the fields of `typed` that the person must choose again in a restored draft;
// - `sent` is `{op, typed, chosen}`, a write without an outcome, and `preview` what was shown before it;
// - `tab` is null once its tab has closed. The next tab that opens the form takes it.

import { session } from "./api.js";
import { store } from "./lib.js";
import { same } from "./merge.js";
import { newOpId } from "./writes.js";

const PREFIX = "crewlet.draft ";
const LEFT = "crewlet.left drafts";
const TAB = newOpId();

/** 0.9 kept all texts under one key. A message opens in its form again, and the others are listed. */
function migrate(oldKey = "crewlet.drafts") {
  for (const [id, value] of JSON.parse(localStorage.getItem(oldKey)) ?? []) {
    const [path, login, form] = JSON.parse(id);
    const { title, body } = value.mine ?? value;
    const [name, typed] = typeof value === "string" ? [form, { text: value }] : [id, { title, body }];
    const about = { key: PREFIX + id, user: `${path} ${login ?? ""}`, name, title: "Unsent text" };
    const draft = { ...about, tab: null, at: Date.now(), base: { values: {} }, typed };
    localStorage.setItem(draft.key, JSON.stringify(draft));
  }
  localStorage.removeItem(oldKey);
}

function stored() {
  try {
    migrate();
  } catch {
    // The storage is full, so the next load tries again.
  }
  const found = new Map();
  for (const key of Object.keys(localStorage).filter((one) => one.startsWith(PREFIX))) {
    found.set(key, JSON.parse(localStorage.getItem(key)));
  }
  return found;
}

/** By key, of all tabs. One that is `unkept` did not fit into the browser's storage. */
export const drafts = store(stored());

/** By name: what this tab has discarded, for Undo. */
const discarded = new Map();

function user() {
  const { login, person } = session.get();
  return `${location.pathname} ${login ?? person ?? ""}`;
}

function remember(key, draft) {
  const next = new Map(drafts.get());
  if (draft) next.set(key, draft);
  else next.delete(key);
  drafts.set(next);
}

export const isOwn = (draft) => draft.tab === TAB;

/** This person's drafts, the latest first. `name` is that of a form. */
export function draftsOf(name = null) {
  const fits = (draft) => draft.user === user() && (name === null || draft.name === name);
  return [...drafts.get().values()].filter(fits).sort((a, b) => b.at - a.at);
}

/** Whether the form would open with a draft. */
export const hasDraft = (name) => draftsOf(name).some((draft) => isOwn(draft) || !draft.tab);

/** Whether this tab has a draft that was begun on the current page. */
export const hasDraftHere = () => draftsOf().some((draft) => isOwn(draft) && draft.place === location.hash);

export function newDraft(name, title, base) {
  const place = location.hash;
  return { key: PREFIX + newOpId(), user: user(), name, title, place, tab: TAB, base, typed: {} };
}

export function keep(changed) {
  const draft = { ...changed, at: Date.now(), unkept: false };
  try {
    localStorage.setItem(draft.key, JSON.stringify(draft));
  } catch {
    draft.unkept = true;
  }
  discarded.delete(draft.name);
  remember(draft.key, draft);
}

export function remove({ key }) {
  localStorage.removeItem(key);
  remember(key, null);
}

/** Make the draft this tab's. One that the tab had for the same form is set aside. */
export function take(draft) {
  for (const own of draftsOf(draft.name).filter(isOwn)) keep({ ...own, tab: null });
  keep({ ...draft, tab: TAB });
}

/** Hand this tab's draft to a form that has got another name. */
export function renameDraft(name, next) {
  for (const draft of draftsOf(name).filter(isOwn)) keep({ ...draft, name: next });
}

export function discard(draft) {
  discarded.set(draft.name, draft);
  remove(draft);
}

export const discardedOf = (name) => discarded.get(name);

/** Delete the drafts of all people and tabs, and the ids of their clicks. */
export function dropDrafts() {
  for (const key of Object.keys(localStorage)) {
    if (/^crewlet\.(draft|click)/.test(key)) localStorage.removeItem(key);
  }
  discarded.clear();
  drafts.set(new Map());
}

// The event's own value may be outdated: after a reload, this tab hears of its last page's writes.
addEventListener("storage", ({ key }) => {
  if (!key?.startsWith(PREFIX)) return;
  const [known, now] = [drafts.get().get(key), JSON.parse(localStorage.getItem(key))];
  // Any of that page's last writes may even be stored after the one that has taken the draft back.
  if (known && isOwn(known) && now && now.at < known.at) keep(known);
  else remember(key, now);
});

const own = () => [...drafts.get().values()].filter(isOwn);

addEventListener("beforeunload", (event) => {
  if (own().some((draft) => draft.unkept)) event.preventDefault();
});

// A tab cannot know whether it closes or reloads. So it frees its drafts, and notes them in its
// own storage, which only a reload or Back brings back.
addEventListener("pagehide", () => {
  const left = own();
  for (const draft of left) keep({ ...draft, tab: null });
  sessionStorage.setItem(LEFT, JSON.stringify(left.map(({ key, typed }) => ({ key, typed }))));
});

/** Take back the drafts that this tab has left, unless another tab has typed on in them. */
function reclaim() {
  for (const { key, typed } of JSON.parse(sessionStorage.getItem(LEFT)) ?? []) {
    const draft = JSON.parse(localStorage.getItem(key));
    if (draft && same(draft.typed, typed)) keep({ ...draft, tab: TAB });
  }
  sessionStorage.removeItem(LEFT);
}

reclaim();
addEventListener("pageshow", reclaim);
