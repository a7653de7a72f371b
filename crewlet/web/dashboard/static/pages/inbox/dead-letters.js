// The page of failed messages, which the commands call dead letters. A retry shows its dry run first.

import { get, request, useGet, useLoad, useOperator } from "../../api.js";
import { Card, Confirm, Dialog, Empty, Failure, Filters, Json, Loaded } from "../../components.js";
import { Page, Prose, SeatLink, PickFilter, Table, TextFilter, Time } from "../../components.js";
import { notify } from "../../components.js";
import { counted, number } from "../../format.js";
import { groupBy, html, useEffect, useRef, useState } from "../../lib.js";
import { coverage } from "../../live.js";
import { nameOf } from "../../roster.js";
import { href, setQuery } from "../../router.js";
import { capital, word } from "../../words.js";
import { Said, textOf } from "../parts/bits.js";

const LISTED = 1000;
const PER_REQUEST = 100;
const TEXT_CHARS = 200;

const letters = (count) => counted(count, "failed message");
const groupOf = (letter) => `${letter.topic}\n${letter.reason}`;

/** Run a verb for many ids in several requests, so that each ends well within its timeout. */
async function actOn(act, verb, ids, args = {}) {
  const rows = [];
  for (let start = 0; start < ids.length; start += PER_REQUEST) {
    rows.push(...(await act(verb, { ...args, ids: ids.slice(start, start + PER_REQUEST) })));
  }
  return rows;
}

const dryRun = async (verb, args) => (await request("POST", `/acts/${verb}`, args)).rows;

function Replay({ ids, onClose }) {
  /** @type {State<{ rows?: Json[], error?: Error }>} */
  const [{ rows, error }, setDryRun] = useState({});
  useEffect(() => {
    actOn(dryRun, "dlq.replay", ids, { dry_run: true }).then(
      (found) => setDryRun({ rows: found }),
      (failure) => setDryRun({ error: failure }),
    );
  }, []);
  const ready = rows?.filter((row) => row.message_id).map((row) => row.id) ?? [];
  async function run(_values, { act }) {
    const done = await actOn(act, "dlq.replay", ready);
    const skipped = done.filter((row) => !row.replayed);
    const rest = skipped.length ? ` ${skipped.length} not: ${skipped[0].note}` : "";
    notify(`Sent ${counted(done.length - skipped.length, "message")} again.${rest}`, rest ? "warn" : "good");
  }
  // A plain retry needs no words. Any other note says what is special about it.
  const notes = groupBy(rows?.filter((row) => !row.message_id || row.note.includes(";")) ?? [], (row) => row.note);
  const outcome = ([note, same]) =>
    html`<li><b>${number(same.length)}</b> <${Prose} text=${note} /></li>`;
  return html`<${Confirm} title="Retry ${letters(ids.length)}?" label="Retry ${ready.length}"
    draft="replay ${ids}" disabled=${!ready.length} run=${run} onClose=${onClose}>
    <${Failure} error=${error} />
    ${!rows && !error && html`<p class="loading" role="status">Checking…</p>`}
    ${rows &&
    html`<p>Each goes to its agent again, with fresh attempts, in the order in which they were first sent.</p>
      ${notes.size > 0 && html`<ul class="outcomes" tabindex="0">${[...notes].map(outcome)}</ul>`}`}
  <//>`;
}

function Drop({ ids, onClose }) {
  async function run(_values, { act }) {
    const done = await actOn(act, "dlq.drop", ids);
    notify(`Dismissed ${letters(done.filter((row) => row.dropped).length)}.`);
  }
  return html`<${Confirm} title="Dismiss ${letters(ids.length)}?" label="Dismiss ${ids.length}" danger
    draft="drop ${ids}" run=${run} onClose=${onClose}>
    <p>The messages are deleted, and no agent will handle them. This cannot be undone.</p>
  <//>`;
}

function textIn({ event, type }) {
  const { subject, body } = event?.notification ?? {};
  return textOf(event?.text || body || subject) || capital(word("event", type) || "no text");
}

// A listing has no texts, and a message may be large. So they are read one by one, as they come into view.
let reading = Promise.resolve("");

function readText(path) {
  reading = reading.catch(() => "").then(async () => textIn((await get(path)).rows[0]).slice(0, TEXT_CHARS));
  return reading;
}

function Text({ letter, query }) {
  /** @type {Ref<HTMLElement>} */
  const link = useRef();
  const [isSeen, setSeen] = useState(false);
  useEffect(() => {
    const observer = new IntersectionObserver((all) => all.some((one) => one.isIntersecting) && setSeen(true));
    observer.observe(link.current);
    return () => observer.disconnect();
  }, []);
  const { data, error } = useLoad(isSeen && `/dead-letters/${letter.id}`, readText, { final: true });
  return html`<a ref=${link} href=${href("dead-letters", { ...query, letter: letter.id })}>
    <bdi>${data ?? (error ? textIn(letter) : "…")}</bdi>
  </a>`;
}

function Letter({ id }) {
  const close = () => setQuery({ letter: "" });
  return html`<${Dialog} title="Failed message ${id}" onClose=${close}>
    <div class="stack">
      <${Loaded} of=${useGet(`/dead-letters/${encodeURIComponent(id)}`)}>
        ${({ rows: [letter] }) => html`<${Said} text=${textIn(letter)} />
          <p class="reason-text bad">${letter.reason}</p><${Json} value=${letter.event} />`}
      <//>
      <div class="actions"><button type="button" onClick=${close}>Close</button></div>
    </div>
  <//>`;
}

function Mailbox({ letter }) {
  return letter.handle ? html`<${SeatLink} handle=${letter.handle} />` : letter.topic;
}

/** A column of checkboxes. Each row stands for the letters that `lettersOf` returns. */
function choiceColumn({ chosen, choose }, lettersOf, labelOf) {
  function cell(row) {
    const ids = lettersOf(row).map((letter) => letter.id);
    const count = ids.filter((id) => chosen.has(id)).length;
    return html`<input type="checkbox" aria-label="Select ${labelOf(row)}"
      checked=${count === ids.length} indeterminate=${count > 0 && count < ids.length}
      onChange=${(event) => choose(ids, event.target.checked)} />`;
  }
  return { title: html`<span class="unseen">Select</span>`, cell, width: "2rem", class: "choice" };
}

function Groups({ rows, choice }) {
  const groups = [...groupBy(rows, groupOf).values()].sort((a, b) => b.length - a.length);
  const name = ([first]) => `all of ${first.handle || first.topic}: ${first.reason.slice(0, 80)}`;
  const columns = [
    choice && choiceColumn(choice, (group) => group, name),
    { title: "Agent", cell: ([first]) => html`<${Mailbox} letter=${first} />`, width: "10rem" },
    { title: "Reason", cell: ([first]) => html`<span class="prose">${first.reason}</span>` },
    { title: "Messages", cell: (group) => number(group.length), number: true, width: "6rem" },
    {
      title: "Newest",
      cell: ([first]) => html`<${Time} at=${first.at} ago />`,
      number: true,
      width: "8rem",
    },
  ];
  return html`<${Table} label="Groups of failed messages" columns=${columns} rows=${groups}
    rowKey=${([first]) => groupOf(first)} empty="No failed message matches." />`;
}

function Letters({ rows, choice, query }) {
  const columns = [
    choice && choiceColumn(choice, (letter) => [letter], (letter) => `failed message ${letter.id}`),
    { title: "Message", cell: (letter) => html`<${Text} letter=${letter} query=${query} />` },
    { title: "Failed", cell: (letter) => html`<${Time} at=${letter.at} />`, width: "9rem" },
    { title: "Agent", cell: (letter) => html`<${Mailbox} letter=${letter} />`, width: "10rem" },
    { title: "Reason", cell: (letter) => letter.reason, minor: true },
    { title: "Tries", cell: (l) => l.deliveries, number: true, minor: true, width: "6rem" },
  ];
  return html`<${Table} label="Failed messages" columns=${columns} rows=${rows} windowed
    rowKey=${(letter) => letter.id} empty="No failed message matches." />`;
}

/** `rows` are the newest first. The order matters between requests; the node keeps it within one. */
function oldestFirst(rows) {
  const sent = (letter) => Date.parse(letter.sent_at ?? letter.at);
  return rows.toReversed().sort((one, other) => sent(one) - sent(other)).map(({ id }) => id);
}

function Listing({ all, query, open }) {
  const [chosen, setChosen] = useState(new Set());
  const text = (query.text ?? "").toLowerCase();
  const rows = all.filter(
    (letter) =>
      (!query.seat || letter.handle === query.seat) &&
      `${letter.reason} ${letter.type} ${letter.event_id}`.toLowerCase().includes(text),
  );
  // An act takes only what the filters show, so that it never touches a hidden letter.
  const ids = rows.map((letter) => letter.id).filter((id) => chosen.has(id));
  function choose(some, wanted) {
    const next = new Set(chosen);
    for (const id of some) next[wanted ? "add" : "delete"](id);
    setChosen(next);
  }
  const choice = useOperator() && { chosen, choose };
  const whole = ids.length > 0 && ids.length === rows.length;
  const actions =
    choice &&
    html`<span class="muted" role="status">${number(ids.length)} selected</span>
      <button type="button" onClick=${() => choose(rows.map((letter) => letter.id), !whole)}>
        ${whole ? "Select none" : "Select all"}
      </button>
      <button type="button" class="primary" disabled=${!ids.length}
        onClick=${() => open({ View: Replay, ids: oldestFirst(rows.filter(({ id }) => chosen.has(id))) })}>Retry</button>
      <button type="button" disabled=${!ids.length}
        onClick=${() => open({ View: Drop, ids })}>Dismiss</button>`;
  const seats = [...new Set(all.map((letter) => letter.handle))].filter(Boolean).sort();
  const option = (handle) => ({ value: handle, text: nameOf(handle) });
  return html`<${Filters}>
      <${PickFilter} name="seat" label="Agent" options=${seats.map(option)} />
      <${TextFilter} name="text" label="Reason, type or event id" />
    <//>
    ${all.length === LISTED &&
    html`<p class="banner warn">
      These are the newest ${number(LISTED)}. Older ones appear as you retry or dismiss these.
      To retry all in the order in which they were sent, run <code>crewlet dlq replay --all</code>.
    </p>`}
    <${Card} title="By agent and reason" actions=${actions}>
      <${Groups} rows=${rows} choice=${choice} />
    <//>
    <${Card} title=${letters(rows.length)}>
      <${Letters} rows=${rows} choice=${choice} query=${query} />
    <//>`;
}

export default function DeadLetters({ query }) {
  const [dialog, setDialog] = useState(null);
  const listing = useGet("/dead-letters", { limit: LISTED }, { every: 10 });
  const all = listing.data?.rows;
  // An alarm links here. Of a cut list, the newest would run ahead of the others.
  useEffect(() => {
    if (query.retry !== "all" || !all) return;
    if (all.length > 0 && all.length < LISTED) setDialog({ View: Replay, ids: oldestFirst(all) });
    setQuery({ retry: "" });
  }, [query.retry, all]);
  const about = "Messages on which an agent failed at each try. The commands call them dead letters.";
  const none = html`<${Card}><${Empty} title="No failed messages" /><//>`;
  return html`<${Page} title="Failed messages" about=${about} coverage=${coverage.use()}>
    <${Loaded} of=${listing}>
      ${({ rows }) =>
        rows.length ? html`<${Listing} all=${rows} query=${query} open=${setDialog} />` : none}
    <//>
    ${dialog && html`<${dialog.View} ids=${dialog.ids} onClose=${() => setDialog(null)} />`}
    ${query.letter && html`<${Letter} id=${query.letter} />`}
  <//>`;
}
