// The tracker's items in columns by state, and the open work of each seat.

import { get, useLoad, useOperator } from "../../api.js";
import { Avatar, Badge, Card, CheckFilter, Empty, Filters, Icon, notify } from "../../components.js";
import { IconButton, Person, SelectFilter, Table, Tabs, TextFilter } from "../../components.js";
import { PickFilter, UNASSIGNED, marked, searchLabels, useSeatChoices } from "../../components.js";
import { domains, hasMerges, readRows, useReading } from "../../domains.js";
import { number } from "../../format.js";
import { inbox } from "../../inbox.js";
import { html, useLayoutEffect, useRef, useState } from "../../lib.js";
import { useNews } from "../../live.js";
import { fileItem, useMayFile } from "../../frame/overlays.js";
import { nameOf, roster } from "../../roster.js";
import { href, route, setQuery } from "../../router.js";
import { useRemembered } from "../../visits.js";
import { capital } from "../../words.js";
import { Chips, pick } from "../parts/bits.js";
import { MergeState } from "./automerge.js";
import { setField } from "./item-edit.js";
import { DomainPage, SearchNotes } from "../parts/served.js";
import { Status, statusOf, useSeats } from "./status.js";
import { Due, ItemLink, PriorityMark, STATES, StateMark, commas, isOpen } from "./work.js";

const FILTERS = ["project", "assignee", "unassigned", "asked_of", "label", "text", "blocked", "parent"];
const TABS = { items: "Items", seats: "By assignee" };
const ARROWS = new Map(
  Object.entries({ ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] }),
);
const FIRST_CARDS = { open: 25, closed: 10 };
const MORE_CARDS = 100;
const NAMES_SHOWN = 3;
const TURNS = 100;
const TURNS_EVERY_S = 15;
const NEWS_MS = 2000;

function some(parts) {
  const rest = parts.length - NAMES_SHOWN;
  return [commas(parts.slice(0, NAMES_SHOWN)), rest > 0 && ` and ${rest} more`];
}

/** What the statuses of the cards are derived from. */
function useActivity() {
  const options = { every: TURNS_EVERY_S, variant: useNews("", NEWS_MS) };
  const turns = useLoad("turns", () => get("/turns", { limit: TURNS }), options).data?.rows;
  return { turns, rows: inbox.use().data?.rows, seats: useSeats() };
}

function ItemCard({ item, activity, drag }) {
  const asked = [...new Set(item.questions.map((question) => nameOf(question.ask)))];
  const label = (name) => html`<${Badge}>${name}<//>`;
  const assignee = item.assignee ? nameOf(item.assignee) : "Unassigned";
  const priority = `${capital(item.priority)} priority`;
  return html`<li class="item-card ${drag?.item?.key === item.key ? "dragged" : ""}"
    draggable=${Boolean(drag)} onDragStart=${(event) => drag?.start(event, item)}>
    <a class="title" data-key=${item.key} href=${href("work", item.key)} draggable=${false}>
      <span class="key">${item.key}</span> <span dir="auto">${item.title}</span>
    </a>
    <span class="assignee" title=${assignee}>
      <${Avatar} name=${item.assignee} size="sm" /><span class="unseen">${assignee}</span>
    </span>
    ${item.snippet &&
    html`<p class="passage" dir="auto">${marked(item.snippet, route.get().query.text ?? "")}</p>`}
    <${Status} status=${statusOf(item, activity)} />
    ${isOpen(item.state) && item.waits_for.length > 0 &&
    html`<p class="flag bad">
      Waits for ${some(item.waits_for.map((key) => html`<${ItemLink} to=${key} />`))}
    </p>`}
    ${asked.length > 0 && html`<p class="flag warn">Question to ${some(asked)}</p>`}
    ${item.plan?.waits && !item.merge && html`<p class="flag warn">Begins once its plan is accepted</p>`}
    <${MergeState} item=${item} />
    <div class="tags">
      <span class="marked" title=${priority}>
        <${PriorityMark} priority=${item.priority} /><span class="unseen">${priority}</span>
      </span>
      ${item.due && html`<${Due} item=${item} />`}
      ${item.labels.slice(0, NAMES_SHOWN).map(label)}
      ${item.labels.length > NAMES_SHOWN && label(`+${item.labels.length - NAMES_SHOWN}`)}
    </div>
  </li>`;
}

function Column({ column: { state, rows, more }, total, showMore, activity, drag }) {
  const count = more && total ? number(total) : `${number(rows.length)}${more ? "+" : ""}`;
  const name = STATES.get(state);
  const card = (item) =>
    html`<${ItemCard} key=${item.key} item=${item} activity=${activity} drag=${drag} />`;
  return html`<section class="column ${state} ${drag?.over === state ? "target" : ""}"
    aria-label=${name} data-state=${state}>
    <div class="card-head">
      <${StateMark} state=${state} /><h2>${name} <span class="count">${count}</span></h2>
      ${useMayFile() && isOpen(state) &&
      html`<${IconButton} icon="plus" label="File in ${name}"
        onClick=${() => fileItem({ state })} />`}
    </div>
    <ul class="plain">${rows.map(card)}</ul>
    ${more &&
    html`<button type="button" class="ghost" aria-label="Show more: ${name}" onClick=${showMore}>
      Show more
    </button>`}
  </section>`;
}

/** Returns the columns with each moved card already in its new one, and `move(item, state)`. The
 *  writes go out one after another, so that two quick moves of a card keep their order. */
function useMoves(columns) {
  const [moves, setMoves] = useState(new Map());
  const queue = useRef(Promise.resolve(null));
  const settle = (key, entry, next) => setMoves((old) => {
    if (old.get(key) !== entry) return old;
    return new Map(next ? [...old, [key, next]] : [...old].filter(([one]) => one !== key));
  });
  function move(item, state) {
    const entry = { item: { ...item, state }, version: Infinity };
    setMoves((old) => new Map([...old, [item.key, entry]]));
    queue.current = queue.current.then(() => setField(item, "state", state)).then(
      ({ version }) => settle(item.key, entry, { ...entry, version }),
      (error) => {
        settle(item.key, entry, null);
        notify(`${item.key} was not moved: ${error.message}`, "bad");
      },
    );
  }
  // A move counts for as long as the board's reading has an older version of its item.
  const read = new Map(columns.flatMap(({ rows }) => rows).map((item) => [item.key, item.version]));
  const ahead = [...moves.values()].filter(({ item, version }) => read.get(item.key) < version);
  const stays = (item) => !ahead.some((one) => one.item.key === item.key);
  const arrived = (state) => ahead.map(({ item }) => item).filter((item) => item.state === state);
  const withMoves = (one) => ({ ...one, rows: [...arrived(one.state), ...one.rows.filter(stays)] });
  return { columns: columns.map(withMoves), move };
}

function useDrag(move) {
  /** @type {State<{ item?: Json, over?: string }>} */
  const [{ item, over }, setDrag] = useState({});
  const stateAt = (event) => event.target.closest?.("[data-state]")?.dataset.state;
  function start(event, dragged) {
    event.dataTransfer.setData("text/plain", dragged.key);
    event.dataTransfer.effectAllowed = "move";
    setDrag({ item: dragged });
  }
  function onDragOver(event) {
    const state = item && stateAt(event);
    if (state) event.preventDefault();
    if (item && state !== over) setDrag({ item, over: state });
  }
  function onDrop(event) {
    event.preventDefault();
    if (item && stateAt(event) && stateAt(event) !== item.state) move(item, stateAt(event));
    setDrag({});
  }
  const handlers = { onDragOver, onDragEnter: onDragOver, onDrop, onDragEnd: () => setDrag({}) };
  return { item, over: over === item?.state ? null : over, start, handlers };
}

/** Arrows move the focus from card to card. With Shift, left and right move the card itself. */
function onArrow(event, columns, move) {
  const [dx, dy] = ARROWS.get(event.key) ?? [];
  const { key } = event.target.dataset;
  if (!key || dx === undefined || event.altKey || event.metaKey || event.ctrlKey) return;
  event.preventDefault();
  const x = columns.findIndex(({ rows }) => rows.some((item) => item.key === key));
  const y = columns[x].rows.findIndex((item) => item.key === key);
  if (event.shiftKey) {
    if (!move || !dx || !columns[x + dx]) return;
    move(columns[x].rows[y], columns[x + dx].state);
    notify(`Moved ${key} to ${STATES.get(columns[x + dx].state)}`);
    return;
  }
  const onward = dx < 0 ? columns.slice(0, x).reverse() : columns.slice(x + dx);
  const rows = onward.find((column) => column.rows.length)?.rows ?? [];
  const next = rows[Math.min(y + dy, rows.length - 1)];
  if (next) event.currentTarget.querySelector(`[data-key="${CSS.escape(next.key)}"]`).focus();
}

/** A card that moves is a new element, so the focus must be moved to it. */
function useFocusOnMovedCard() {
  /** @type {Ref<HTMLElement>} */
  const board = useRef();
  const focused = /** @type {HTMLElement} */ (document.activeElement);
  useLayoutEffect(() => {
    const key = focused?.dataset.key;
    if (!key || document.activeElement !== document.body) return;
    /** @type {HTMLElement} */
    const card = board.current?.querySelector(`[data-key="${CSS.escape(key)}"]`);
    card?.focus({ preventScroll: true });
  });
  return board;
}

function Columns({ data: { columns: read, seats }, filter, showMore }) {
  const { columns, move } = useMoves(read);
  const [drag, operator] = [useDrag(move), useOperator()];
  roster.use();
  const board = useFocusOnMovedCard();
  const activity = useActivity();
  const names = Object.keys(filter);
  const total = (state) =>
    names.every((name) => name === "project") && seats.reduce((sum, seat) => sum + seat[state], 0);
  const notes = html`<${SearchNotes}
    indexing=${columns.some(({ last }) => last.indexing)}
    partial=${columns.some(({ last }) => last.partial_match)}
  />`;
  if (columns.every(({ rows }) => !rows.length)) {
    const complete = columns.every(({ last }) => last.complete);
    const none = names.length ? "No items match" : "No items yet";
    return html`${notes}
      <${Empty} icon="square-kanban" title=${complete ? none : "No items in what could be read"}>
        ${names.length
          ? html`<a href="#/work">Clear the filters</a>`
          : operator && html`Press <kbd>C</kbd> to file one. Its assignee starts at once.`}
      <//>`;
  }
  const shown = columns.filter(({ state, rows }) => state !== "dropped" || rows.length);
  return html`${notes}<div class="board" ref=${board} ...${drag.handlers}
    onKeyDown=${(event) => onArrow(event, shown, operator && move)}>
    ${shown.map(
      (column) => html`<${Column} key=${column.state} column=${column} total=${total(column.state)}
        activity=${activity} drag=${operator && drag} showMore=${() => showMore(column)} />`,
    )}
  </div>
  ${operator &&
  html`<p class="muted small hint">
    To move an item, drag it or press <kbd>Shift</kbd> and <kbd>←</kbd> or <kbd>→</kbd>. Its agent works
    on it in To do and in Doing.${hasMerges.get() && " A move to Done merges nothing."}
  </p>`}`;
}

function Seats({ seats, project }) {
  const of = ({ assignee }) => ({ project, assignee, unassigned: !assignee });
  const count = (title, name, filter) => ({
    title,
    number: true,
    cell(seat) {
      if (!seat[name]) return html`<span class="muted">0</span>`;
      const text = number(seat[name]);
      return filter ? html`<a href=${href("work", filter(seat))}>${text}</a>` : text;
    },
  });
  const name = (seat) =>
    html`<a href=${href("work", of(seat))}>
      ${seat.assignee ? html`<${Person} handle=${seat.assignee} plain />` : "Unassigned"}
    </a>`;
  const columns = [
    { title: "Assignee", cell: name },
    ...["todo", "doing", "review"].map((state) => count(STATES.get(state), state)),
    count("Blocked", "blocked", (seat) => ({ ...of(seat), blocked: true })),
    count("Questions", "asked", (seat) => ({ project, asked_of: seat.assignee })),
  ];
  return html`<${Card} class="narrow">
    <${Table} label="Open work by assignee" columns=${columns} rows=${seats}
      rowKey=${(seat) => seat.assignee ?? ""} empty="There are no open items or questions." />
  <//>`;
}

/** The columns are read one by one, so an item that moves meanwhile can be in two of them. */
function withoutOlderCopies(columns) {
  const latest = new Map();
  for (const item of columns.flatMap(({ rows }) => rows)) {
    if (!(latest.get(item.key)?.version > item.version)) latest.set(item.key, item);
  }
  const current = (item) => latest.get(item.key) === item;
  return columns.map((column) => ({ ...column, rows: column.rows.filter(current) }));
}

async function readBoard(read, filter, counts, states) {
  async function column(state) {
    const open = isOpen(state);
    const query = { ...filter, state, order: open ? "priority" : "changed" };
    const count = counts[state] ?? FIRST_CARDS[open ? "open" : "closed"];
    return { state, ...(await readRows(read, "/work", query, { field: "items", count })) };
  }
  const load = read("/work/load", { project: filter.project });
  const [{ seats }, ...columns] = await Promise.all([load, ...states.map(column)]);
  return { seats, columns: withoutOlderCopies(columns) };
}

function Controls({ projects, seats, bySeat }) {
  const { project, assignee, unassigned, asked_of: askedOf } = route.use().query;
  const [assignees, everyone] = [useSeatChoices({ first: [UNASSIGNED] }), useSeatChoices()];
  const assign = (handle) => setQuery({ assignee: handle, unassigned: handle === null });
  return html`<${Tabs} tabs=${TABS} />
    <${Filters}>
      ${(projects.length > 1 || project) &&
      html`<${SelectFilter} name="project" label="Project" options=${projects} />`}
      ${!bySeat &&
      html`<${PickFilter} label="Assignee" ...${assignees} onPick=${assign}
          value=${assignee ?? (unassigned ? null : "")} />
        ${(seats.some((seat) => seat.asked) || askedOf) &&
        html`<${PickFilter} name="asked_of" label="Question to" any="Any" ...${everyone} />`}
        <${PickFilter} name="label" label="Label" any="Any" search=${searchLabels} />
        <${TextFilter} name="text" label="Text" placeholder="Any words" />
        <${CheckFilter} name="blocked" label="Blocked" />
        <${Chips} names=${["parent"]} />`}
    <//>`;
}

export default function Board({ query }) {
  const [counts, setCounts] = useRemembered("cards", {});
  const projects = domains.use().tracker ?? [];
  const mayFile = useMayFile();
  const bySeat = query.tab === "seats";
  const filter = pick(query, FILTERS);
  if (filter.assignee) delete filter.unassigned;
  const load = (read) => readBoard(read, filter, counts, bySeat ? [] : [...STATES.keys()]);
  const board = useReading("tracker", [filter, bySeat], load, { variant: counts });
  // The filter of questions stays while another filter loads.
  const seats = useRef([]);
  seats.current = board.data?.seats ?? seats.current;
  const showMore = ({ state, rows }) => setCounts({ ...counts, [state]: rows.length + MORE_CARDS });
  const file = html`<button type="button" class="primary" onClick=${() => fileItem()}>
    <${Icon} name="plus" />New item
  </button>`;
  return html`<${DomainPage}
      domain="tracker"
      title="Board"
      actions=${mayFile && file}
      controls=${html`<${Controls} projects=${projects} seats=${seats.current} bySeat=${bySeat} />`}
      of=${board}
    >
      ${(data) =>
        bySeat
          ? html`<${Seats} seats=${data.seats} project=${filter.project} />`
          : html`<${Columns} data=${data} filter=${filter} showMore=${showMore} />`}
    <//>`;
}
