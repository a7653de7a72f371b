// Dead letters by seat and reason. A replay always shows its dry run first.

import { request, useGet, useOperator } from "../../api.js";
import { Card, Confirm, Dialog, Empty, Failure, Filters, Json, Loaded } from "../../components.js";
import { Page, Prose, SeatLink, PickFilter, Table, TextFilter, Time } from "../../components.js";
import { notify } from "../../components.js";
import { counted, number } from "../../format.js";
import { groupBy, html, useEffect, useState } from "../../lib.js";
import { coverage } from "../../live.js";
import { nameOf } from "../../roster.js";
import { href, setQuery } from "../../router.js";

const LISTED = 1000;
const PER_REQUEST = 100;

const letters = (count) => counted(count, "dead letter");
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
    notify(`Replayed ${letters(done.length - skipped.length)}.${rest}`, rest ? "warn" : "good");
  }
  const outcome = ([note, same]) =>
    html`<li><b>${number(same.length)}</b> <${Prose} text=${note} /></li>`;
  return html`<${Confirm} title="Dry run of ${letters(ids.length)}" label="Replay ${ready.length}"
    draft="replay ${ids}" disabled=${!ready.length} run=${run} onClose=${onClose}>
    <${Failure} error=${error} />
    ${!rows && !error && html`<p class="loading" role="status">Checking…</p>`}
    ${rows &&
    html`<p>Nothing has changed yet. A replay delivers each message again, with fresh attempts.</p>
      <ul class="outcomes" tabindex="0">${[...groupBy(rows, (row) => row.note)].map(outcome)}</ul>`}
  <//>`;
}

function Drop({ ids, onClose }) {
  async function run(_values, { act }) {
    const done = await actOn(act, "dlq.drop", ids);
    notify(`Dropped ${letters(done.filter((row) => row.dropped).length)}.`);
  }
  return html`<${Confirm} title="Drop ${letters(ids.length)}" label="Drop ${ids.length}" danger
    draft="drop ${ids}" run=${run} onClose=${onClose}>
    <p>The messages are deleted, and no seat will handle them. This cannot be undone.</p>
  <//>`;
}

function Letter({ id }) {
  const close = () => setQuery({ letter: "" });
  return html`<${Dialog} title="Dead letter ${id}" onClose=${close}>
    <div class="stack">
      <${Loaded} of=${useGet(`/dead-letters/${encodeURIComponent(id)}`)}>
        ${({ rows: [letter] }) => html`<p>${letter.reason}</p><${Json} value=${letter.event} />`}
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
    { title: "Seat", cell: ([first]) => html`<${Mailbox} letter=${first} />`, width: "10rem" },
    { title: "Reason", cell: ([first]) => html`<span class="prose">${first.reason}</span>` },
    { title: "Letters", cell: (group) => number(group.length), number: true, width: "5rem" },
    {
      title: "Newest",
      cell: ([first]) => html`<${Time} at=${first.at} ago />`,
      number: true,
      width: "8rem",
    },
  ];
  return html`<${Table} label="Groups of dead letters" columns=${columns} rows=${groups}
    rowKey=${([first]) => groupOf(first)} empty="No dead letter matches." />`;
}

function Letters({ rows, choice, query }) {
  const link = ({ id }) => html`<a href=${href("dead-letters", { ...query, letter: id })}>${id}</a>`;
  const columns = [
    choice && choiceColumn(choice, (letter) => [letter], (letter) => `dead letter ${letter.id}`),
    { title: "Letter", cell: link, width: "5rem" },
    { title: "Failed", cell: (letter) => html`<${Time} at=${letter.at} />`, width: "9rem" },
    { title: "Seat", cell: (letter) => html`<${Mailbox} letter=${letter} />`, width: "10rem" },
    { title: "Type", cell: (letter) => letter.type, minor: true, width: "12rem" },
    { title: "Reason", cell: (letter) => letter.reason, minor: true },
    { title: "Deliveries", cell: (l) => l.deliveries, number: true, minor: true, width: "6rem" },
  ];
  return html`<${Table} label="Dead letters" columns=${columns} rows=${rows} windowed
    rowKey=${(letter) => letter.id} empty="No dead letter matches." />`;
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
  const sent = (letter) => Date.parse(letter.sent_at ?? letter.at);
  const oldestFirst = rows
    .filter((letter) => chosen.has(letter.id))
    .reverse()
    .sort((one, other) => sent(one) - sent(other))
    .map((letter) => letter.id);
  const actions =
    choice &&
    html`<span class="muted" role="status">${number(ids.length)} selected</span>
      <button type="button" onClick=${() => choose(rows.map((letter) => letter.id), !whole)}>
        ${whole ? "Select none" : "Select all"}
      </button>
      <button type="button" class="primary" disabled=${!ids.length}
        onClick=${() => open({ View: Replay, ids: oldestFirst })}>Dry run and replay</button>
      <button type="button" disabled=${!ids.length}
        onClick=${() => open({ View: Drop, ids })}>Drop</button>`;
  const seats = [...new Set(all.map((letter) => letter.handle))].filter(Boolean).sort();
  const option = (handle) => ({ value: handle, text: nameOf(handle) });
  return html`<${Filters}>
      <${PickFilter} name="seat" label="Seat" options=${seats.map(option)} />
      <${TextFilter} name="text" label="Reason, type or event id" />
    <//>
    ${all.length === LISTED &&
    html`<p class="banner warn">
      These are the newest ${number(LISTED)}. Older ones appear as you replay or drop these.
      To replay all in the order in which they were sent, run <code>crewlet dlq replay --all</code>.
    </p>`}
    <${Card} title="By seat and reason" actions=${actions}>
      <${Groups} rows=${rows} choice=${choice} />
    <//>
    <${Card} title=${letters(rows.length)}>
      <${Letters} rows=${rows} choice=${choice} query=${query} />
    <//>`;
}

export default function DeadLetters({ query }) {
  const [dialog, setDialog] = useState(null);
  const about = "Messages that failed on every attempt. A replay delivers them again.";
  const none = html`<${Card}><${Empty} title="No dead letters" /><//>`;
  return html`<${Page} title="Dead letters" about=${about} coverage=${coverage.use()}>
    <${Loaded} of=${useGet("/dead-letters", { limit: LISTED }, { every: 10 })}>
      ${({ rows }) =>
        rows.length ? html`<${Listing} all=${rows} query=${query} open=${setDialog} />` : none}
    <//>
    ${dialog && html`<${dialog.View} ids=${dialog.ids} onClose=${() => setDialog(null)} />`}
    ${query.letter && html`<${Letter} id=${query.letter} />`}
  <//>`;
}
