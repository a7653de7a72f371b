// The thread of an item or a chat: messages, turns and requests in one list, and its input.

import { get, useLoad, useOperator } from "../../api.js";
import { ActButton, Avatar, Failure, Form, Input, Json, Name, Prose, Time } from "../../components.js";
import { Markdown } from "../../components/markdown.js";
import { duration } from "../../format.js";
import { inbox } from "../../inbox.js";
import { html, useState } from "../../lib.js";
import { useNews } from "../../live.js";
import { nameOf } from "../../roster.js";
import { href } from "../../router.js";
import { word } from "../../words.js";
import { costOf } from "./bits.js";
import { planOf } from "../inbox/plan.js";
import { MERGE } from "../work/code.js";
import { Fold, Request } from "../inbox/requests.js";
import { Transcript, WorkLine } from "../activity/transcript.js";
import { toneOfTurn } from "../activity/turns-table.js";

const EVERY_S = 4;
const NEWS_MS = 300;

export const TRY_AGAIN = "Please try again.";

/** The turns (newest first) and the rows of /todo of one conversation, kept up to date. */
export function useConversation(conversation, limit) {
  const variant = `${useNews(conversation, NEWS_MS)} ${limit}`;
  const load = () => get("/turns", { conversation, limit });
  const page = useLoad(conversation, load, { every: EVERY_S, variant });
  const rows = (inbox.use().data?.rows ?? []).filter((row) => row.conversation === conversation);
  return { page, turns: page.data?.rows ?? [], rows };
}

// A node answers only a few history questions at a time, so a long thread asks one by one.
let asking = Promise.resolve(null);

/** Reads the input and the answer of a turn, as `useGet` does; nothing if `turn` is null. */
export function useTurnTexts(turn) {
  async function load(path) {
    asking = asking.catch(() => null).then(() => get(path));
    const texts = await asking;
    if (!texts.asked) return texts;
    const names = texts.asked.split(", ").map((handle) => nameOf(handle));
    return { ...texts, answer: `I have asked ${names.join(" and ")}.` };
  }
  const path = turn && `/turns/${encodeURIComponent(turn.id)}`;
  return useLoad(path, load, { variant: turn?.outcome, final: true });
}

export function Message({ by, at, about = null, action = null, class: extra = "", children }) {
  return html`<li class="entry message-entry ${extra}">
    <${Avatar} name=${by} />
    <div class="bubble">
      <div class="entry-head">
        <span><b><${Name} handle=${by} /></b>${about}</span>${action}<${Time} at=${at} short />
      </div>
      ${children}
    </div>
  </li>`;
}

/** What a person has typed in a chat. Markdown would take the marks out of `__init__.py`. */
export const Typed = ({ text }) => html`<p class="said" dir="auto">${text}</p>`;

export function Change({ at, children }) {
  return html`<li class="entry change">
    <span class="pip" />
    <p class="entry-head"><span>${children}</span><${Time} at=${at} short /></p>
  </li>`;
}

export function RequestEntry({ row }) {
  return html`<li class="entry"><${Avatar} name=${row.handle} /><${Request} row=${row} /></li>`;
}

export function StopButton({ turn }) {
  return html`<${ActButton} verb="turn.stop" args=${{ handle: turn.seat, turn_id: turn.id }}
    label="Stop" done=${() => `${nameOf(turn.seat)} stops after its current step`} />`;
}

function RetryButton({ retry }) {
  /** @type {State<Attempt>} */
  const [state, setState] = useState({});
  function clicked() {
    setState({ busy: true });
    retry().catch((error) => setState({ error }));
  }
  return html`<button type="button" disabled=${state.busy} onClick=${clicked}>Retry</button>
    <${Failure} error=${state.error} />`;
}

function Traceback({ turn }) {
  const { data, error, reload } = useTurnTexts(turn);
  return html`<${Failure} error=${error} retry=${reload} />
    ${data?.traceback &&
    html`<${Fold} class="details" head="Traceback"><${Json} value=${data.traceback} /><//>`}`;
}

/** A running turn shows its transcript, and a finished one folds to `answer`. `retry(turn)` is
 *  offered if the turn has ended without a result and the node will not try it again.
 *  `reading` is that of `useTurnTexts`. */
export function TurnEntry({ turn, answer, texts, reading, retry, action = null }) {
  const [chosen, choose] = useState(null);
  const operator = useOperator();
  const running = turn.outcome === "running";
  const rows = inbox.use().data?.rows ?? [];
  // A request to merge or to accept a plan shows all that its answer needs.
  const asks = rows.some((row) => row.turn_id === turn.id && row.tool !== MERGE && !planOf(row));
  const repeats = (row) => row.conversation === turn.conversation && row.text === turn.reason;
  const open = operator && (chosen ?? (running || asks));
  const did = word("did", turn.outcome);
  const tone = running ? "info busy" : turn.outcome === "ack" ? "" : toneOfTurn(turn);
  const took = turn.outcome === "ack" && ` for ${duration(turn.worked_s)}`;
  const facts = [turn.attempts > 1 && `${turn.attempts} tries`, costOf(turn.spend)];
  const ended = ["stopped", "abandon"].includes(turn.outcome);
  return html`<li class="entry turn-entry">
      <span class="pip ${tone}" />
      <div>
        <div class="entry-head">
          <span>
            <b><${Name} handle=${turn.seat} /></b> ${did}${took}
            ${facts.map((one) => one && ` · ${one}`)}
          </span>
          ${operator &&
          html`<button type="button" class="link" aria-expanded=${open}
            onClick=${() => choose(!open)}>Transcript</button>`}
          ${running && html`<${StopButton} turn=${turn} />`}
          ${operator && retry && ended && html`<${RetryButton} retry=${() => retry(turn)} />`}
          <a class="when" href=${href("turns", turn.id)} title="Open the turn">
            <${Time} at=${turn.started_at} short />
          </a>
        </div>
        ${turn.reason && turn.outcome !== "suspend" && !rows.some(repeats) &&
        html`<p class="reason-text ${tone}"><${Prose} text=${turn.reason} /></p>`}
        <${Failure} error=${reading.error} retry=${reading.reload} />
        <${WorkLine} of=${texts} />
        ${turn.failed && !rows.some(repeats) && html`<${Traceback} turn=${turn} />`}
        ${open && html`<div onClick=${() => choose(true)}><${Transcript} turn=${turn} /></div>`}
      </div>
    </li>
    ${answer && turn.outcome === "ack" &&
    html`<${Message} by=${turn.seat} at=${turn.ended_at} action=${action}>
      <${Markdown} text=${answer} />
    <//>`}`;
}

/** `entries` are `{at, view}`, in milliseconds and with a key. Equal times keep their order. */
export function Thread({ entries }) {
  const views = entries.toSorted((a, b) => a.at - b.at).map(({ view }) => view);
  return html`<ol class="plain thread" aria-label="Thread">${views}</ol>`;
}

/** A `Form` with the field `text`. The children stand beside its button. */
export function Composer({ about, placeholder, children, ...form }) {
  if (!useOperator()) return null;
  return html`<${Form} class="composer" stays tools=${children} ...${form}>
    <${Input} name="text" rows=${2} required aria-label=${about} placeholder=${placeholder} />
  <//>`;
}
