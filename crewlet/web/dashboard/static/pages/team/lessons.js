// Lessons as rows with their acts, for the Learning page, an agent's page and a turn's page.

import { get, useGet, useOperator } from "../../api.js";
import { ActButton, Badge, Card, Dialog, Empty, Loaded, Name, Person } from "../../components.js";
import { Failure, Rows, Section, PickField, TextField, Time } from "../../components.js";
import { counted } from "../../format.js";
import { html, useState } from "../../lib.js";
import { href } from "../../router.js";

const MAX_TEXT = 500;
const STATES = {
  active: ["good", "Active"],
  proposed: ["warn", "Proposed"],
  rejected: ["", "Rejected"],
  removed: ["", "Removed"],
};

/** The buttons of a proposal. They send its version, so a text that has changed is refused. */
export function Decide({ id, version, text, edit = null }) {
  const args = { id, version };
  return html`<span class="actions">
    <${ActButton} verb="lesson.accept" args=${args} label="Accept" name="Accept: ${text}"
      done=${() => "Accepted"} />
    ${edit != null &&
    html`<${ActButton} verb="lesson.accept" args=${(values) => ({ ...args, text: values.text })}
      label="Reword" name="Reword: ${text}" confirm="Accept in other words" done=${() => "Accepted"}
      form=${{ initial: { text } }}>
      <${TextField} label="Text" name="text" rows=${edit} required />
    <//>`}
    <${ActButton} verb="lesson.reject" args=${args} label="Reject" name="Reject: ${text}"
      done=${() => "Rejected"} />
  </span>`;
}

function Origin({ row }) {
  const name = (handle) => html`<${Name} handle=${handle} />`;
  const sources = { person: html`from ${name(row.by)}`, agent: "its own", unknown: "an old note" };
  const parts = [
    row.tool && `for the tool ${row.tool}`,
    row.skill && `for the skill ${row.skill}`,
    row.about && `when ${row.about} writes`,
    sources[row.source],
    row.accepted_by && html`accepted by ${name(row.accepted_by)}`,
    row.rejected_by && html`rejected by ${name(row.rejected_by)}`,
    row.undone_by && html`undone by ${name(row.undone_by)}`,
    row.state === "proposed" && row.seen.length > 0 && `proposed in ${row.seen.length + 1} turns`,
    html`<${Time} at=${row.at} ago />`,
    row.turn_id && html`<a href=${href("turns", row.turn_id)}>its turn</a>`,
  ];
  return parts.filter(Boolean).map((part, at) => html`${at ? " · " : ""}${part}`);
}

function Text({ row, seat = false, children = null }) {
  const proposed = row.state === "proposed";
  const lead = row.draft ? "A new skill: " : proposed && row.removes ? "Forget: " : "";
  return html`<div class="grow lesson">
    ${row.draft
      ? html`<b>${lead}${row.key.replace("skill:", "")}</b><pre>${row.text}</pre>`
      : html`<span dir="auto">${lead && html`<b>${lead}</b>`}${row.text}</span>`}
    ${row.replaces && !row.removes &&
    html`<span class="muted small">Replaces: <bdi>${row.replaces}</bdi></span>`}
    ${proposed && row.quote &&
    html`<span class="muted small">It had read: <q dir="auto">${row.quote}</q></span>`}
    <span class="muted small">
      ${seat && html`<${Person} handle=${row.handle} /> · `}<${Origin} row=${row} />${children}
    </span>
  </div>`;
}

function State({ row }) {
  const [tone, word] = row.undone_by ? ["", "Undone"] : STATES[row.state];
  return html`<${Badge} tone=${tone}>${word}<//>`;
}

function History({ row, onClose }) {
  const version = (one) => html`<li class="row" key=${one.version}>
    <${Text} row=${one} /><span class="muted small">Version ${one.version}</span>
    ${(one.state !== "active" || one.undone_by) && html`<${State} row=${one} />`}
  </li>`;
  return html`<${Dialog} title="Versions" class="wide" light onClose=${onClose}>
    <${Loaded} of=${useGet("/lessons", { seat: row.handle, key: row.key })}>
      ${({ rows }) => html`<${Rows}>${rows.map(version)}<//>`}
    <//>
    <div class="actions"><button type="button" onClick=${onClose}>Close</button></div>
  <//>`;
}

function LessonText() {
  return html`<${TextField} label="Lesson" name="text" rows=${3} required maxlength=${MAX_TEXT}
    hint="One rule of up to ${MAX_TEXT} characters. The agent reads it in every later conversation." />`;
}

function Edit({ row: { handle, key, tool, skill, about, text, version } }) {
  async function reread(was) {
    const { rows } = await get("/lessons", { seat: handle, key });
    const now = rows.find((row) => row.state === "active");
    const warning = "The lesson was removed meanwhile. Save again to bring it back.";
    return now ? { values: { text: now.text }, version: now.version, by: now.by }
      : { values: was, version: 0, warning };
  }
  const args = (values, seen) => ({ handle, key, tool, skill, about, text: values.text, version: seen });
  return html`<${ActButton} verb="lesson.add" args=${args} label="Edit" name="Edit: ${text}"
    confirm="Edit the lesson" done=${() => "Saved"}
    form=${{ label: "Save", initial: { text }, version, reread }}><${LessonText} /><//>`;
}

function Acts({ row }) {
  const { id, text, version } = row;
  if (row.state === "proposed") {
    return html`<${Decide} ...${row} edit=${row.removes ? null : row.draft ? 16 : 3} />`;
  }
  if (row.state !== "active") return html`<${State} row=${row} />`;
  const undone = ([{ active }]) => (active ? "The earlier text holds" : "Removed");
  return html`<span class="actions">
    <${Edit} row=${row} />
    ${row.version > 1 &&
    html`<${ActButton} verb="lesson.undo" args=${{ id, version }} label="Undo" name="Undo: ${text}"
      done=${undone} />`}
    <${ActButton} verb="lesson.rm" args=${{ id, version }} label="Remove" name="Remove: ${text}" danger
      confirm="Remove this lesson?" done=${() => "Removed"}><p dir="auto">${text}</p><//>
  </span>`;
}

function Lesson({ row, seat }) {
  const [open, setOpen] = useState(false);
  return html`<li class="row">
    <${Text} row=${row} seat=${seat}>
      ${row.version > 1 &&
      html` · <button type="button" class="link" onClick=${() => setOpen(true)}>versions</button>`}
    <//>
    <${Acts} row=${row} />
    ${open && html`<${History} row=${row} onClose=${() => setOpen(false)} />`}
  </li>`;
}

/** With `seat`, each row names its agent. */
export function LessonList({ title, rows, seat = false, actions = null }) {
  if (!rows.length) return null;
  const view = (row) => html`<${Lesson} key="${row.id} ${row.version}" row=${row} seat=${seat} />`;
  return html`<${Section} title=${title} count=${rows.length} actions=${actions}>
    <${Rows}>${rows.map(view)}<//>
  <//>`;
}

/** `agents` are [handle, name] pairs to choose from, if there is no `handle`. */
export function Teach({ handle = "", agents = [], primary = false }) {
  return html`<${ActButton} verb="lesson.add" args=${(values) => ({ handle, ...values })}
    label="Teach" confirm="Teach a lesson" primary=${primary} done=${() => "The lesson is active"}>
    ${!handle && html`<${PickField} label="Agent" name="handle" options=${agents} />`}
    <${LessonText} />
  <//>`;
}

export const HOW = "Write “remember: …” to an agent, in a chat or a comment. It keeps that line.";

export const inState = (rows, ...states) => rows.filter((row) => states.includes(row.state));

export function SeatLessons({ handle, member }) {
  const teach = member?.remembers && html`<${Teach} handle=${handle} />`;
  return html`<${Loaded} of=${useGet("/lessons", { seat: handle }, { every: 15 })}>
    ${({ rows }) => html`
      <${LessonList} title="Proposals" rows=${inState(rows, "proposed")} />
      <${LessonList} title="Lessons" rows=${inState(rows, "active")} actions=${teach} />
      ${!inState(rows, "active").length &&
      html`<${Empty} icon="graduation-cap" title="No lessons" actions=${teach}>
        ${member?.remembers ? HOW : "This agent keeps no lessons."}
      <//>`}`}
  <//>`;
}

/** What a turn wrote, and the current text of what it read. `turn` is the reply of /turns/ID. */
export function TurnLessons({ turn }) {
  const { id, seat } = turn.summary;
  const operator = useOperator();
  const last = (type) => (operator ? turn.events.findLast((row) => row.type === type) : null);
  const [summary, changed] = [last("prefetch_summary"), last("lesson_changed")];
  const event = useGet(summary && `/events/${encodeURIComponent(summary.id)}`);
  const ofSeat = useGet(summary && "/lessons", { seat });
  const ofTurn = useGet(changed && "/lessons", { seat, turn: id });
  const failed = [event, ofSeat, ofTurn].find(({ error }) => error);
  if (failed) {
    return html`<${Card} title="Lessons">
      <${Failure} error=${failed.error} retry=${failed.reload} />
    <//>`;
  }
  const [all, wrote] = [ofSeat, ofTurn].map(({ data }) => data?.rows ?? []);
  const ids = event.data?.event?.lessons ?? [];
  const read = ids.map((one) => inState(all, "active").find((row) => row.id === one) ?? { id: one });
  if (!read.length && !wrote.length) return null;
  const undo = inState(wrote, "active", "proposed").length > 0 &&
    html`<${ActButton} verb="lesson.undo" args=${{ turn: id }} label="Undo what it learned"
      done=${() => "Undone"} />`;
  const written = (row) => html`<li class="row"><${Text} row=${row} /><${State} row=${row} /></li>`;
  const shown = (row) => html`<li dir="auto">${row.text ?? `${row.id}, since removed`}</li>`;
  return html`<${Card} title="Lessons" actions=${undo}>
    ${wrote.length > 0 && html`<${Rows} label="Written">${wrote.map(written)}<//>`}
    ${read.length > 0 &&
    html`<details><summary>It read ${counted(read.length, "lesson")} (current text)</summary>
      <ul>${read.map(shown)}</ul>
    </details>`}
  <//>`;
}
