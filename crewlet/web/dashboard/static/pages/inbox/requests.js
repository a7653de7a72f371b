// A row of /todo, with the buttons that settle it in place.

import { get, session, useGet, useOperator } from "../../api.js";
import { ActButton, Failure, Json, Name, Picker, Prose, TextField } from "../../components.js";
import { Time, notify, useSeatChoices } from "../../components.js";
import { Markdown } from "../../components/markdown.js";
import { hasMerges } from "../../domains.js";
import { counted, money } from "../../format.js";
import { HEADLINES, isMine } from "../../inbox.js";
import { html, useState } from "../../lib.js";
import { nameOf, roster } from "../../roster.js";
import { href } from "../../router.js";
import { noteText, toolName } from "../../words.js";
import { act, write } from "../../writes.js";
import { WhilePaused } from "../team/held.js";
import { AutomergeField, automergeOf } from "../work/automerge.js";
import { Plan, planAction, planOf } from "./plan.js";
import { MergeButtons, WhatMustChange, subjectOf } from "../work/merging.js";
import { setField } from "../work/item-edit.js";
import { Sentence } from "../work/sentence.js";
import { Said } from "../parts/bits.js";
import { Changes, MERGE, actionOf, publicationOf } from "../work/code.js";
import { Subject, placeOf } from "../parts/subject.js";
import { itemPath } from "../work/work.js";

const RAISE_BUDGET = "item.raise_budget";
const TOKEN = /"(?:[^"\\]|\\.)*"|\{\}|\[\]|[{}[\],:]|[^\s"{}[\],:]+/gs;

/** Indent JSON without parsing it. Parsing would round large numbers, and would turn the escapes
 *  that show invisible characters back into those characters. */
export function indented(json) {
  const tokens = json.match(TOKEN) ?? [];
  if (tokens.join("").replace(/\s/g, "") !== json.replace(/\s/g, "")) return json;
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(Math.max(depth, 0), 20))}`;
  const spaced = (token) => {
    if (token === "{" || token === "[") depth++;
    if (token === "}" || token === "]") depth--;
    if (["{", "[", ","].includes(token)) return token + line();
    if (["}", "]"].includes(token)) return line() + token;
    return token === ":" ? ": " : token;
  };
  return tokens.map(spaced).join("");
}

export function Words({ label, required }) {
  return html`<${TextField} label=${label} name="words" rows=${3} required=${required} />`;
}

/** What a request is about. It stays the same when new words or an edit replace the request. */
export function subjectOfRow(row) {
  if (row.tool === MERGE && publicationOf(row)) return subjectOf(offerOf(row));
  return `${row.handle} ${planOf(row)?.key ?? row.id}`;
}

function offerOf(row) {
  const { branch, commit } = publicationOf(row) ?? {};
  const { handle: seat, id: request, conversation } = row;
  const key = row.item?.key ?? placeOf(conversation).item ?? "";
  return { seat, branch, commit, request, conversation, key, title: row.item?.title };
}

export function Answers({ row }) {
  const plan = planOf(row);
  const merges = hasMerges.use();
  if (row.tool === MERGE) return html`<${MergeButtons} offer=${offerOf(row)} />`;
  const subject = plan?.key || nameOf(row.handle);
  const about = { handle: row.handle, run_id: row.id };
  const place = { handle: row.handle, conversation: row.conversation };
  const button = (label, text, props, children = null) =>
    html`<${ActButton} verb="run.answer" label=${label}
      args=${(values) => ({ ...about, text: text(values.words?.trim()), ...automergeOf(values) })}
      done=${([{ note }]) => `${subject}: ${noteText(note)}`} ...${props}>${children}<//>`;
  const yes = () => "yes";
  const no = (words) => (words ? `no: ${words}` : "no");
  if (plan) {
    const args = { ...about, text: "yes", automerge: true };
    // The node gives a no to the plan's latest request, so the draft belongs to the plan.
    const form = { draft: `send back ${subjectOfRow(row)}` };
    const back = { confirm: `Send the plan for ${plan.key} back to ${nameOf(row.handle)}`, hotkey: "s", form };
    const rests = html`<p>
      No work begins, and ${plan.key} and its parts stay on the board. Any comment on ${plan.key} makes
      ${" "}${nameOf(row.handle)} write a new plan.
    </p>`;
    return [
      button("Accept", yes, { primary: true }),
      merges && button("Accept with automerge", yes, { args }),
      button("Send back", no, back, html`<${WhatMustChange} ...${place} />`),
      button("Refuse", no, { danger: true, confirm: `Refuse the plan for ${plan.key}?` }, rests),
    ];
  }
  if (row.kind === "approval") {
    const [what, reason] = row.tool === RAISE_BUDGET
      ? ["a larger budget", "Reason (optional)"]
      : [`the call of ${toolName(row.tool)}`, "Reason for the agent (optional)"];
    const why = html`<${Words} label=${reason} />`;
    const refuse = { danger: true, confirm: `Refuse ${what}?`, hotkey: "s" };
    return [button("Approve", yes, { primary: true }), button("Refuse", no, refuse, why)];
  }
  if (row.kind === "loop") {
    const drop = { danger: true, confirm: "Drop the held messages for good?" };
    return [button("Continue", yes, { primary: true }), button("Drop", no, drop)];
  }
  const form = html`<div class="question"><${Markdown} text=${row.text} /></div>
    <${Words} label="Your answer" required /><${AutomergeField} ...${place} />`;
  const answer = { primary: true, confirm: `Answer ${nameOf(row.handle)}` };
  return button("Answer", (words) => words, answer, form);
}

const letterPath = (row) => `/dead-letters/${encodeURIComponent(row.id)}`;

function FailedMessage({ row }) {
  const { data, error, reload } = useGet(letterPath(row));
  if (error && error.status !== 404) return html`<${Failure} error=${error} retry=${reload} />`;
  const event = data?.rows[0]?.event;
  const text = event?.text || event?.notification?.body;
  return text && html`<figure class="agent-words">
    <figcaption class="muted small">The message</figcaption>
    <${Said} text=${text} />
  </figure>`;
}

/** An item gets another assignee, and a person's message is sent to another agent. A vendor's text
 *  is not passed on, because it would arrive as the operator's own words. */
function Reassign({ row }) {
  const { item } = placeOf(row.conversation);
  const wanted = (seat) => seat.handle !== row.handle && (Boolean(item) || seat.kind === "agent");
  const seats = useSeatChoices({ wanted });
  if (!item && row.event_type !== "task_assigned") return null;
  async function reassign(handle) {
    if (item) {
      // The news of the change would fail too. It skips an assignee that stops following with it.
      const failing = [row.handle];
      const isInCompany = roster.get().has(row.handle);
      if (isInCompany) await write("PATCH", itemPath(item), { followers: { add: failing } });
      const seen = row.item ?? (await get(itemPath(item), { comments: 1 }));
      await setField(seen, "assignee", handle, { followers: { remove: failing } });
    } else {
      const [{ event }] = (await get(letterPath(row))).rows;
      const { text, sender, outsider, by_machine } = event;
      // With this id, the agent gets it once, also if the drop fails and it is reassigned again.
      const id = `reassigned-${event.id}`;
      await act("send", { handle, id, text, sender, outsider, by_machine });
    }
    await act("dlq.drop", { ids: [row.id] });
    notify(`${nameOf(handle)} has it now`);
  }
  return html`<${Picker} label="Reassign to" aria-label="Reassign" ...${seats}
    onPick=${(handle) => reassign(handle).catch((error) => notify(error.message, "bad"))}>
    Reassign
  <//>`;
}

function Retry({ row }) {
  const args = { ids: [row.id] };
  const done = ([{ replayed, note }]) => (replayed ? `${nameOf(row.handle)} tries again` : note);
  return html`<${ActButton} verb="dlq.replay" args=${args} label="Retry" primary done=${done} />
    <${Reassign} row=${row} />
    <${ActButton} verb="dlq.drop" args=${args} label="Dismiss" danger done=${() => "Dismissed"}
      confirm="Dismiss this message for good?"><p>No agent will handle it.</p><//>`;
}

function Cause({ row: { handle, conversation, since } }) {
  const turns = useGet("/turns", { seat: handle, conversation, until: since, limit: 1 });
  const id = turns.data?.rows[0]?.id;
  const turn = useGet(id && `/turns/${encodeURIComponent(id)}`);
  if (turns.error || turn.error) return html`<${Failure} error=${turns.error ?? turn.error} />`;
  if (turns.loading || turn.loading) return html`<p class="muted">Loading…</p>`;
  if (!id) return html`<p class="muted">No turn of this message is recorded.</p>`;
  return html`${turn.data.traceback && html`<${Json} value=${turn.data.traceback} />`}
    <p><a href=${href("turns", id)}>Open the turn</a></p>`;
}

/** A line that opens to its children, which are rendered only then. */
export function Fold({ head, class: extra = "call", hotkey = null, children }) {
  const [open, setOpen] = useState(false);
  return html`<details class=${extra} ontoggle=${(event) => setOpen(event.target.open)}>
    <summary data-key=${hotkey}>${head}</summary>
    ${open && html`<div class="call-body">${children}</div>`}
  </details>`;
}

/** What the agent said when it made the request `id`, and its `latest` answer if that differs. */
export function AgentWords({ handle, id, latest = "" }) {
  const run = useGet(useOperator() && id ? `/runs/${handle}/${encodeURIComponent(id)}` : null);
  const texts = [...new Set([run.data?.rows[0]?.agent_said, latest].filter(Boolean))];
  return texts.length > 0 && html`<figure class="agent-words">
    <figcaption class="muted small"><${Name} handle=${handle} /> says</figcaption>
    <blockquote class="said" dir="auto" tabindex="0">
      <${Markdown} text=${texts.join("\n\n")} />
    </blockquote>
  </figure>`;
}

/** `id` is that of the request, and `asked` its `publicationOf`. */
export function Publication({ handle, id, asked }) {
  const more = asked.more_files ? [`and ${counted(asked.more_files, "more file")}`] : [];
  const files = [...asked.files, ...more].join("\n") || "No file changes.";
  return html`${asked.check && html`<p class="said"><${Sentence} text=${asked.check} /></p>`}
    ${asked.words?.map((line) => html`<p class="said" dir="auto">${line}</p>`)}
    <pre class="json files" tabindex="0">${files}</pre>
    ${asked.message && html`<p class="said muted">Its message: <bdi>${asked.message}</bdi></p>`}
    ${useOperator() &&
    html`<${Fold} class="details" head="Show the diff" hotkey="d">
      <${Changes} handle=${handle} of=${id} />
    <//>`}
    ${!asked.tree && html`<${AgentWords} handle=${handle} id=${id} />`}`;
}

export function headline(row) {
  const { kind, tool } = row;
  const asked = publicationOf(row);
  if (asked) return html`wants to ${actionOf(asked)}`;
  const plan = planOf(row);
  if (plan) return `wants to ${planAction(plan)}`;
  if (tool === RAISE_BUDGET) return "needs a larger budget";
  if (kind !== "approval") return HEADLINES.get(kind);
  return html`wants to call <b title=${tool}>${toolName(tool)}</b>`;
}

/** The arguments are never cut, because an approval releases exactly them. */
function Content({ row, withMessage, mayAct }) {
  const asked = publicationOf(row);
  if (asked) return html`<${Publication} handle=${row.handle} id=${row.id} asked=${asked} />`;
  const plan = planOf(row);
  if (plan) return html`<${Plan} handle=${row.handle} plan=${plan} mayAct=${mayAct} />`;
  if (row.tool === RAISE_BUDGET) {
    const { item, from_usd: from, to_usd: to } = JSON.parse(row.arguments);
    return html`<p>
      ${item} has too little left of its ${money(from)}. Approve to raise it to <b>${money(to)}</b>.
    </p>`;
  }
  if (row.kind === "approval") {
    return html`<pre class="json arguments" tabindex="0">${indented(row.arguments)}</pre>`;
  }
  if (row.kind === "question") return html`<${Markdown} text=${row.text} />`;
  const text = html`<p class="said" dir="auto"><${Prose} text=${row.text} /></p>`;
  if (row.kind !== "failed") return text;
  return html`${withMessage && html`<${FailedMessage} row=${row} />`}
    <figure class="agent-words"><figcaption class="muted small">The error</figcaption>${text}</figure>
    ${row.handle && row.conversation &&
    html`<${Fold} class="details" head="Details"><${Cause} row=${row} /><//>`}`;
}

export function WaitsForOthers({ row: { people } }) {
  return html`<p class="muted">Waits for ${people.map(nameOf).join(" or ") || "an operator"}.</p>`;
}

export function Request({ row, withSubject = false }) {
  const mayAct = useOperator() && (isMine(row) || (row.kind === "lesson" && session.get().person));
  const failed = row.kind === "failed";
  return html`<div class="request ${failed ? "bad" : "warn"}">
    <div>
      <p class="entry-head">
        <span><b><${Name} handle=${row.handle || "The node"} /></b> ${headline(row)}</span>
        <${Time} at=${row.since} ago />
      </p>
      ${withSubject &&
      html`<div class="cut">
        <${Subject} conversation=${row.conversation} seat=${row.handle} />
      </div>`}
    </div>
    <${Content} row=${row} withMessage=${withSubject} mayAct=${mayAct} />
    ${mayAct && failed && row.handle &&
    html`<p class="muted small">
      ${nameOf(row.handle)} has stopped trying this message. Retry gives it the same message again.
    </p>`}
    ${mayAct && html`<${WhilePaused} handle=${row.handle} isMerge=${row.tool === MERGE} />`}
    ${mayAct && html`<div class="actions"><${failed ? Retry : Answers} row=${row} /></div>`}
    ${!mayAct && !failed && html`<${WaitsForOthers} row=${row} />`}
  </div>`;
}
