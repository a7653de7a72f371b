// The one search box: the menu, agents, items, pages, and ids or their starts.

import { get, useLoad, useOperator } from "../../api.js";
import { Avatar, Chooser, Dialog, Icon, marked } from "../../components.js";
import { ITEM_KEY, domains } from "../../domains.js";
import { inbox, isMine } from "../../inbox.js";
import { html, useEffect, useState } from "../../lib.js";
import { useEntries } from "../../frame/menu.js";
import { nameOf, roster } from "../../roster.js";
import { href, navigate } from "../../router.js";
import { known, readRecent } from "../../titles.js";
import { titleOf } from "../knowledge/page-links.js";
import { StateMark, itemPath } from "../work/work.js";

const TYPING_MS = 150;
const EACH = 6;
const QUERY_CHARS = 200;
const VERBS = { approval: "Approve", review: "Accept", failed: "Retry", loop: "Continue" };
const ID = /^(?=\S*(\d|:|[a-f]{6}))\S{6,}$/;
const SURELY_ID = /^\S*[0-9a-f]{8}\S*$/;

function option(link, icon, text, note) {
  const mark = typeof icon === "string" ? html`<${Icon} name=${icon} />` : icon;
  const view = html`${mark}<bdi class="grow cut">${text}</bdi>
    <span class="muted small cut">${note}</span>`;
  return { key: link, view };
}

function itemOption({ key, title, state, snippet = "" }, query = "") {
  const why = snippet && html` <span class="muted small">${marked(snippet, query)}</span>`;
  return option(href("work", key), html`<${StateMark} state=${state} />`, [title, why], key);
}

function idOptions({ id, kinds, turns = [], events = [] }) {
  const one = (kind) => (whole) => option(href(`${kind}s`, whole), "link", whole, kind);
  const exact = kinds.map((kind) => one(kind)(id));
  return [...exact, ...turns.map(one("turn")), ...events.map(one("event"))];
}

/** What the node finds. A part that fails is named, and the others are still shown. */
async function ask(text) {
  const { tracker, pages } = domains.get();
  const failed = [];
  const from = (name, path, query) =>
    get(path, query).catch((error) => void (error.status !== 404 && failed.push(name)));
  const [item, items, hits, ids] = await Promise.all([
    tracker && ITEM_KEY.test(text) && from("items", itemPath(text), { comments: 1 }),
    tracker && from("items", "/work", { text, limit: EACH, read_level: "stale" }),
    pages && from("pages", "/pages/search", { query: text, limit: EACH, read_level: "stale" }),
    ID.test(text) && from("ids", "/find", { id: text }),
  ]);
  const page = (hit) => option(href("pages", hit.id), "file-text", titleOf(hit.page), "Page");
  const exact = [...(item ? [itemOption(item)] : []), ...(ids ? idOptions(ids) : [])];
  // The page Find also knows runs and asks, and says which nodes it could not ask.
  const further = option(href("find", { id: text }), "search", text, "Look up this id");
  const rest = (rows = [], place, noun) =>
    rows.length === EACH ? [option(href(place, { text }), "search", `All matching ${noun}`, "")] : [];
  return {
    exact: !exact.length && SURELY_ID.test(text) ? [further] : exact,
    items: [...(items?.items.map((one) => itemOption(one, text)) ?? []), ...rest(items?.items, "work", "items")],
    pages: [...(hits?.hits.map(page) ?? []), ...rest(hits?.hits, "pages", "pages")],
    failed: [...new Set(failed)],
  };
}

/** What the inbox offers, as [id, words]. Each leads to its row, so that none is done unseen. */
function actionsOf({ rows = [], asked = [], review = [] } = {}) {
  const verb = (row) => (row.tool === "workspace.merge" ? "Merge" : VERBS[row.kind]);
  const about = ({ item, handle }) => (item ? `${item.key} ${item.title}` : nameOf(handle));
  const needs = (items) => items.map((item) => item.need);
  const all = [...[...rows, ...needs(asked)].filter(isMine), ...needs(review)];
  return all.map((row) => [row.id, `${verb(row) ?? "Answer"}: ${about(row)}`]);
}

/** What the browser has at hand. It also matches a word that is not typed to its end. */
function useNearby(text, file) {
  const [entries, seats, items] = [useEntries(), roster.use(), known.use()];
  const words = text.toLowerCase().split(/\s+/);
  const has = (...parts) => words.every((one) => parts.join(" ").toLowerCase().includes(one));
  const some = (all, wanted) => (text ? [...all].filter(wanted).slice(0, EACH) : []);
  const seat = ({ handle, name, kind }) => {
    const avatar = html`<${Avatar} name=${handle} size="sm" />`;
    return option(href("seats", handle), avatar, name, kind === "agent" ? "Agent" : "Person");
  };
  const actions = useOperator() ? actionsOf(inbox.get().data) : [];
  const pages = entries.filter((page) => (text ? has(page.title) : !page.under));
  return {
    first: [
      ...(file && has("new item") ? [option("file", "square-pen", "New item", "C")] : []),
      ...some(seats.values(), (one) => has(one.handle, one.name)).map(seat),
      ...pages.map((page) => option(`#${page.path}`, page.icon, page.title, "Go to")),
    ],
    actions: some(actions, ([, action]) => has(action)).map(([id, action]) =>
      option(`#/?id=${encodeURIComponent(id)}`, "inbox", action, "Inbox")),
    items: some(items.values(), (one) => has(one.key, one.title)).map((one) => itemOption(one)),
  };
}

export function Search({ file, onClose }) {
  const [text, setText] = useState("");
  const [settled, setSettled] = useState("");
  const [entered, setEntered] = useState(false);
  useEffect(() => void readRecent(), []);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(text), TYPING_MS);
    return () => clearTimeout(timer);
  }, [text]);
  const { data } = useLoad(settled, ask);
  const found = settled === text ? data : null;
  const pending = Boolean(text) && !found;
  const nearby = useNearby(text, file);
  const near = [nearby.first, nearby.items, nearby.actions];
  const all = [found?.exact, ...near, found?.items, found?.pages].flat();
  const options = [...new Map(all.filter(Boolean).map((one) => [one.key, one])).values()];
  function choose(chosen) {
    // The start of a key also matches longer keys, so Enter waits for the node's exact answer.
    if (pending && (!chosen || (chosen === options[0] && /\d/.test(text)))) return setEntered(true);
    onClose();
    if (chosen?.key === "file") return file();
    return navigate(chosen?.key ?? href("find", { id: text }));
  }
  useEffect(() => void (entered && !pending && choose(options[0])), [entered, pending]);
  function typed(value) {
    setText(value.trim().slice(0, QUERY_CHARS));
    setEntered(false);
  }
  const unread = found?.failed.length > 0 && `Could not search the ${found.failed.join(" and ")}.`;
  const note = unread || (!options.length && (pending ? "Searching…" : "Nothing matches."));
  return html`<${Dialog} title="Search" class="palette" light onClose=${onClose}>
    <${Chooser} label="Search items, pages, agents and ids" options=${options} onText=${typed}
      onChoose=${choose} below=${note && html`<p role="status">${note}</p>`} />
  <//>`;
}
