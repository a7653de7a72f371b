// Draws one entry of a chat's thread, of any age.

import { Name, Prose } from "../../components.js";
import { Markdown } from "../../components/markdown.js";
import { html } from "../../lib.js";
import { callText, capital } from "../../words.js";
import { Said } from "../parts/bits.js";
import { Change, Message, RequestEntry, TurnEntry, Typed, useTurnTexts } from "../parts/thread.js";
import { TaskWaits } from "../team/waits.js";
import { Sentence } from "../work/sentence.js";
import { MakeItem } from "./make-item.js";
import { WordsSoFar } from "./words-so-far.js";

function Asked({ chat, exchange: { sender, at, text }, isQueued }) {
  const unread = isQueued && html` · not read yet by <${Name} handle=${chat.handle} />`;
  return html`<${Message} by=${sender || "operator"} at=${at} about=${unread}>
    <${Typed} text=${text} />
  <//>`;
}

function textsOf({ answer, work, verdict }, recorded) {
  return { answer, work, work_failed: verdict === "failed" || recorded?.work_failed };
}

/** `exchanges` are those that ended with this turn. A turn is read by itself, once, if it has none,
 *  as after it has asked a colleague. So is one with a checkout: only its record says whether work
 *  was left unpushed. */
function Turn({ chat, turn, exchanges, isLatest }) {
  const answered = exchanges.findLast(({ answer }) => answer);
  const needsRecord = turn.outcome === "ack" && (!answered || answered.work);
  const reading = useTurnTexts(needsRecord ? turn : null);
  const texts = answered ? textsOf(answered, reading.data) : reading.data;
  const answer = texts?.answer ?? "";
  const action = html`<${MakeItem} chat=${chat} source=${turn.id} exchanges=${exchanges} answer=${answer} />`;
  const waits = turn.outcome === "suspend";
  // Only a task with an id takes a signal. Of any other, the turn says what it waits for.
  const task = waits && exchanges.find(({ id, state }) => id && state === "running");
  return html`<${TurnEntry} turn=${turn} answer=${answer} texts=${texts} reading=${reading}
      retry=${isLatest && chat.retry} action=${action} />
    ${task && html`<li class="entry"><span /><${TaskWaits} handle=${chat.handle} id=${task.id} /></li>`}
    ${waits && !task && turn.reason &&
    html`<li class="entry"><span /><p class="muted"><${Sentence} text=${capital(turn.reason)} /></p></li>`}
    ${isLatest && turn.outcome === "stopped" &&
    html`<li class="entry hint"><span /><p class="muted">
      It does not go on with that message by itself. Retry asks it to try again.
    </p></li>`}
    <${WordsSoFar} turn=${turn} answer=${answer} />`;
}

function endingOf({ state, outcome, reason }, agent) {
  const because = reason && html`: <${Prose} text=${reason} />`;
  if (state === "unknown") return "It is not known whether this was answered.";
  if (state !== "failed" || outcome === "check_failed") return reason && html`<${Prose} text=${reason} />`;
  if (outcome === "dead_letter") return html`${agent} could not finish this.`;
  return outcome === "stopped" ? html`Stopped${because}` : html`${agent} gave up${because}`;
}

/** The end of messages that have had no turn, or whose turn's record is lost. */
function Ending({ chat, exchanges }) {
  const last = exchanges.at(-1);
  const { answer, at, turn_id: turn, event_id: id } = last;
  const action = html`<${MakeItem} chat=${chat} source=${turn || id} exchanges=${exchanges} answer=${answer} />`;
  const ending = endingOf(last, html`<${Name} handle=${chat.handle} />`);
  return html`${answer &&
    html`<${Message} by=${chat.handle} at=${at} action=${action}><${Markdown} text=${answer} /><//>`}
    ${ending && html`<${Change} at=${at}>${ending}<//>`}`;
}

function Settled({ request: { question: { handle, id, since, text: asked }, by, at, text, outcome } }) {
  const isCall = id.startsWith("approval-");
  const end = text
    ? html`<${Message} by=${by} at=${at} about=" answered"><${Typed} text=${text} /><//>`
    : html`<${Change} at=${at}><${Sentence} text=${outcome} /><//>`;
  return html`<${Message} by=${handle} at=${since} about=${isCall ? " asked for approval" : " asked"}>
      <${isCall ? Said : Markdown} text=${isCall ? callText(asked) : asked} />
    <//>
    ${end}`;
}

const VIEWS = { message: Asked, turn: Turn, ending: Ending, settled: Settled, request: RequestEntry };

/** `entry` is one of `entriesOf`. `chat` has its `handle` and `conversation`, and `retry()`. */
export function viewOf({ kind, ...entry }, chat) {
  return html`<${VIEWS[kind]} ...${entry} chat=${chat} />`;
}
