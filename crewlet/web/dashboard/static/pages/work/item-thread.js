// An item's comments, changes, turns and requests as one thread.

import { session, useOperator } from "../../api.js";
import { Badge, Failure, Name, notify } from "../../components.js";
import { Markdown } from "../../components/markdown.js";
import { domains } from "../../domains.js";
import { inbox } from "../../inbox.js";
import { groupBy, html } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { write } from "../../writes.js";
import { Attach } from "./attach.js";
import { AutomergeField, automergeOf, ofItem } from "./automerge.js";
import { Mentions, unknownMentions } from "./mentions.js";
import { linkByTitle } from "../knowledge/page-links.js";
import { Change, Composer, Message, RequestEntry, TRY_AGAIN, Thread } from "../parts/thread.js";
import { TurnEntry, useTurnTexts } from "../parts/thread.js";
import { withoutRetries } from "../activity/turns-table.js";
import { withNames } from "./sentence.js";
import { STATES, commas, dayText, isOpen, itemPath } from "./work.js";

const LISTS = new Map([
  ["labels", "label"],
  ["followers", "follower"],
  ["references", "reference"],
  ["blocked_by", "blocker"],
]);
const SHOWN_AS = new Map(
  Object.entries({ state: (state) => STATES.get(state), assignee: nameOf, due: dayText }),
);
const ANSWERS_READ = 20;
const RUN_ID = /\b((?:approval|question|loop)-[0-9a-f]{10})\b/;
const COMMAND_LINE = /^`[^`\n]*crewlet approve (approval-[0-9a-f]{10})`$/gm;
const COMMAND_ADVICE = /^This is not merged yet: .*`crewlet approve.*$/gm;
const NODE = "crewlet";

export function Text({ text }) {
  return html`<${Markdown} text=${text} pageLink=${domains.use().pages && linkByTitle} />`;
}

/** A quotation, and all from a block of code on, stay as they are. */
function namedOutsideQuotes(text) {
  return text.replace(/```[^]*|^>.*|.+/gm, (part) => (/^(>|```)/.test(part) ? part : withNames(part)));
}

function bold(text) {
  return html`<b>${text}</b>`;
}

function Comment({ comment, answer }) {
  const { number, by, at, ask, options, answered_in, answers, choice } = comment;
  const open = ask && !answered_in;
  const about = html`${ask && html` asks <b><${Name} handle=${ask} /></b>`}
    ${answers && ` answers #${answers}`}
    ${ask && html` <span class="place">#${number}</span> `}
    ${answered_in && html`<${Badge} tone="good">answered in #${answered_in}<//>`}`;
  return html`<${Message} by=${by} at=${at} about=${about} class=${open ? "waiting" : ""}>
    ${comment.text !== choice && html`<${Text} text=${comment.text} />`}
    ${options && html`<p class="muted">Options: ${commas(options.map(bold))}</p>`}
    ${choice && html`<p>Chose <b>${choice}</b></p>`}
    ${open && answer &&
    html`<button type="button" aria-label="Answer #${number}" onClick=${() => answer(comment)}>
      Answer
    </button>`}
  <//>`;
}

/** The node's comment about a request that has been settled. */
function Notice({ comment, run }) {
  return html`<li class="entry change">
    <span class="pip" />
    <details class="notice-entry">
      <summary><b><${Name} handle=${comment.by} /></b> ${run.startsWith("approval") ? "asked for approval" : "asked a question"}</summary>
      <${Text} text=${comment.text} />
    </details>
  </li>`;
}

function whatChanged({ field, old, new: now }) {
  const name = field === "due" ? "due date" : field.replaceAll("_", " ");
  const value = (text) => bold(SHOWN_AS.get(field)?.(text) ?? text);
  if (field === "created") return "filed it";
  if (field === "hold") return [`put its merge on hold until a person says yes: ${now}`];
  if (field === "undo") return [`wants its merged work undone: ${now || "(no reason given)"}`];
  if (field === "undone") return ["noted its work as undone in ", bold(now.slice(0, 7))];
  if (field === "restored") return ["noted merged work again, since ", bold(now.slice(0, 7))];
  if (field === "plan") return [`${now} the plan`];
  if (field === "stopped") return ["stopped ", bold(nameOf(now.split(" ")[0]))];
  if (field === "body") return "edited the description";
  if (field === "assignee" && now) return ["assigned ", value(now)];
  if (field === "state") return ["moved it to ", value(now)];
  if (LISTS.has(field)) {
    const part = (verb, text) => text && [`${verb} the ${LISTS.get(field)} `, bold(text)];
    return commas([part("added", now), part("removed", old)].filter(Boolean));
  }
  if (!now) return [`cleared the ${name}, which was `, value(old)];
  if (!old) return [`set the ${name} to `, value(now)];
  return [`changed the ${name} from `, value(old), " to ", value(now)];
}

/** One write is one line. Of the fields that an item was filed with, it names only the assignee. */
function sentenceOf(fields) {
  const isNew = fields.some(({ field }) => field === "created");
  const told = fields.filter(({ field }) => !isNew || ["created", "assignee"].includes(field));
  const parts = told.map(whatChanged);
  return parts.length > 1 ? [commas(parts.slice(0, -1)), " and ", parts.at(-1)] : parts;
}

function ItemTurn({ turn, comments, readsAnswer, retry }) {
  const reading = useTurnTexts(readsAnswer && turn.outcome === "ack" ? turn : null);
  const texts = reading.data;
  const answer = texts?.answer?.trim();
  // The record cuts a long answer, and a long comment comes in parts.
  const start = answer?.slice(0, 200);
  const posted = comments.some((one) => one.turn === turn.id && one.text.includes(start));
  return html`<${TurnEntry} turn=${turn} answer=${!posted && answer} texts=${!posted && texts}
    reading=${reading}
    retry=${retry} />`;
}

/** The item also has turns that the record has dropped, and those of other conversations. */
function allTurns(item, recorded) {
  const known = new Set(recorded.map((turn) => turn.id));
  function row([id, attempts]) {
    const sum = (field) => attempts.reduce((total, one) => total + one[field], 0);
    const [first, { seat, outcome, at }] = [attempts[0], attempts.at(-1)];
    const times = { started_at: Date.parse(first.at) - first.seconds * 1000, ended_at: at };
    const guessed = attempts.filter((one) => one.cost_guessed).length;
    const spend = { cost_usd: sum("cost_usd"), guessed_rounds: guessed };
    return { id, seat, outcome, worked_s: sum("seconds"), spend, ...times };
  }
  const others = item.turns.filter(({ turn }) => !known.has(turn));
  return [...recorded, ...[...groupBy(others, ({ turn }) => turn)].map(row)];
}

function entriesOf({ item, comments, changes, conversation, answer, retry }) {
  const turns = withoutRetries(allTurns(item, conversation.turns));
  const starts = new Map(turns.map((turn) => [turn.id, new Date(turn.started_at).getTime()]));
  // The tracker's times are cut to the second, but a write follows the start of its turn.
  const timeOf = ({ at, turn }) => Math.max(Date.parse(at), (starts.get(turn) ?? 0) + 1);
  const change = ([position, fields]) => ({
    at: timeOf(fields[0]),
    view: html`<${Change} key=${position} at=${fields[0].at}>
      <b><${Name} handle=${fields[0].by} /></b> ${sentenceOf(fields)}
    <//>`,
  });
  const writes = groupBy(changes.filter(({ field }) => field !== "comment"), (one) => one.position);
  const ifOpen = (line, id) => (inbox.get().data?.rows.some((row) => row.id === id) ? line : "");
  function comment(one) {
    const key = `comment ${one.number}`;
    // Only the node writes under an agent's name outside a turn.
    const [, run] = (!one.turn && !one.ask && RUN_ID.exec(one.text)) || [];
    if (run && conversation.rows.some((row) => row.id === run && row.handle === one.by)) return [];
    const asks = ({ id, seat }) => seat === one.by && starts.get(id) < timeOf(one) + 1000;
    const asker = run && turns.find(asks);
    if (asker) {
      const at = timeOf({ ...one, turn: asker.id });
      return { at, view: html`<${Notice} key=${key} comment=${one} run=${run} />` };
    }
    // An agent's answer begins with the command for its request, which may have ended since.
    // The node's advice on that command is left out, because the page has the button.
    const said = one.turn ? one.text.replace(COMMAND_LINE, ifOpen).replace(COMMAND_ADVICE, "") : one.text;
    if (one.text && !said.trim()) return [];
    const text = one.by === NODE ? namedOutsideQuotes(said) : said;
    const view = html`<${Comment} key=${key} comment=${{ ...one, text }} answer=${answer} />`;
    return { at: timeOf(one), view };
  }
  const turn = (one, index) => ({
    at: starts.get(one.id),
    view: html`<${ItemTurn} key=${one.id} turn=${one} comments=${comments}
      readsAnswer=${index < ANSWERS_READ} retry=${index === 0 && retry} />`,
  });
  const request = (row) => ({
    at: Number.MAX_SAFE_INTEGER,
    view: html`<${RequestEntry} key="${row.handle} ${row.id}" row=${row} />`,
  });
  return [
    ...[...writes].map(change),
    ...comments.flatMap(comment),
    ...turns.map(turn),
    ...conversation.rows.map(request),
  ];
}

/** The request that a text answers, if the node would not count it as a comment of this session. */
function answeredByAct(text, rows) {
  const { person } = session.get();
  const [, approved] = /^\s*`?crewlet approve (approval-[0-9a-f]{10})`?[.!]?\s*$/i.exec(text) ?? [];
  const [, refused] = /^\s*`?crewlet refuse (approval-[0-9a-f]{10})\b/i.exec(text) ?? [];
  const id = approved ?? refused;
  return rows.find((row) => row.id === id && !row.people.includes(person));
}

export function ItemThread({ item, comments, changes, conversation, answer, added }) {
  const operator = useOperator();
  const path = `${itemPath(item.key)}/comments`;
  const running = conversation.turns.find((turn) => turn.outcome === "running");
  async function send({ text, ...values }, form) {
    const said = { text, ...automergeOf(values) };
    const request = answeredByAct(text, conversation.rows);
    if (request) {
      const { handle, id } = request;
      const [{ note }] = await form.act("run.answer", { handle, run_id: id, ...said });
      return notify(note);
    }
    await form.write("POST", path, said);
    const unknown = unknownMentions(text);
    if (unknown.length) notify(`Comment added, but no agent or person is called ${unknown.join(" or ")}`, "bad");
  }
  const retry = (turn) => write("POST", path, { text: `@${turn.seat} ${TRY_AGAIN}` });
  const parts = { item, comments, changes, conversation, retry, answer: operator && answer };
  const to = running?.seat ?? item.assignee;
  return html`<${Failure} error=${conversation.page.error} retry=${conversation.page.reload} />
    <${Thread} entries=${[...entriesOf(parts), ...added]} />
    <${Composer} about="New comment" draft="comment ${item.id}" title="Comment on ${item.key}"
      label="Comment" run=${send}
      placeholder=${to ? `Write to ${nameOf(to)}…` : "Write a comment. Type @ to address an agent."}>
      <${Attach} item=${item.key} /><${Mentions} />
      ${isOpen(item.state) && html`<${AutomergeField} ...${ofItem(item.key)} />`}
    <//>`;
}
