// The steps of a turn, while it runs and afterwards. A tool call opens to its arguments and result.

import { get } from "../../api.js";
import { Failure, Json } from "../../components.js";
import { Markdown } from "../../components/markdown.js";
import { html, useEffect, useState } from "../../lib.js";
import { connection, frames } from "../../live.js";
import { nameOf } from "../../roster.js";
import { capital, toolName } from "../../words.js";
import { Fold, indented } from "../inbox/requests.js";

const POLL_MS = 1000;
const WAITING_MS = 3000;
const RETRY_MS = 2000;
const PREVIEW_CHARS = 160;

const OUTCOMES = new Map([
  ["failed", ["failed", "bad"]],
  ["unknown", ["outcome unknown", "warn"]],
]);

function hasOpenCall(steps) {
  const count = (kind) => steps.filter((step) => step.kind === kind).length;
  return count("call") > count("result");
}

/** Reads whenever a frame announces a step of the seat, and when the turn's outcome changes. A slow
 *  poll covers a frame that was lost. */
function useTranscript({ id, seat, outcome, attempts }) {
  /** @type {State<{ steps: Json[], after?: number, running?: boolean, progress?: string, error?: Error }>} */
  const [state, setState] = useState({ steps: [] });
  useEffect(() => {
    let { steps, after } = state;
    let timer;
    let wanted = true;
    let reading = false;
    let announced = false;
    const later = (ms) => {
      timer = setTimeout(() => (document.hidden ? later(POLL_MS) : read()), ms);
    };
    async function read() {
      clearTimeout(timer);
      [reading, announced] = [true, false];
      try {
        const path = `/turns/${encodeURIComponent(id)}/transcript`;
        const [page] = (await get(path, { after, seat })).rows;
        if (!wanted) return;
        [steps, after] = [[...steps, ...page.steps], page.after];
        const next = { steps, after, running: page.running, progress: page.progress };
        const same = (old) => ["after", "running", "progress"].every((name) => old[name] === next[name]) && !old.error;
        setState((old) => (same(old) ? old : next));
        if (page.more || announced) later(0);
        else if (page.running) later(connection.get() === "live" ? WAITING_MS : POLL_MS);
        else if (outcome === "suspend" && hasOpenCall(steps)) later(WAITING_MS);
      } catch (error) {
        if (!wanted) return;
        setState({ steps, after, error });
        if (error.status === 0 || error.status >= 429) later(RETRY_MS);
      } finally {
        reading = false;
      }
    }
    const stop = frames.watch(() => {
      const isOpen = ["running", "suspend"].includes(outcome);
      if (!isOpen || !frames.get().stepped?.includes(seat) || document.hidden) return;
      if (reading) announced = true;
      else read();
    });
    read();
    return () => {
      stop();
      wanted = false;
      clearTimeout(timer);
    };
  }, [id, outcome, attempts]);
  return state;
}

/** The values of a call's arguments on one line. */
function preview(text) {
  const plain = (value) => (typeof value === "string" ? value : JSON.stringify(value));
  try {
    return Object.values(JSON.parse(text)).map(plain).join(" · ").slice(0, PREVIEW_CHARS);
  } catch {
    return text.slice(0, PREVIEW_CHARS);
  }
}

/** An input begins with lines that place it for the model. */
function gist(text) {
  const own = text.slice(0, 4000).replace(/^(Conversation \S+|## .*|(addressed|reason): \S+)$/gm, "");
  return own.replace("Subject: ", "").trim().slice(0, PREVIEW_CHARS);
}

function noteText(text) {
  const read = (_all, by) => `Read a note from ${nameOf(by)}: `;
  return text.replace(/^(\S+), an operator of this company, tells you: /, read);
}

function Call({ call, result, running, waits }) {
  const open = running ? ["running", "info busy"] : [waits ? "waiting" : "no result", ""];
  const code = result?.exit_code && `, exit code ${result.exit_code}`;
  const [word, tone] = result ? (OUTCOMES.get(result.status) ?? ["done", ""]) : open;
  const head = html`<b title=${call.tool}>${toolName(call.tool)}</b>
    <span class="preview" dir="auto">${preview(call.text)}</span>
    <span class="status ${tone}">${word}${code}</span>`;
  return html`<${Fold} head=${head}>
    <p class="muted">Arguments</p>
    <${Json} value=${indented(call.text)} />
    ${result && html`<p class="muted">Result</p><${Json} value=${result.text} />`}
  <//>`;
}

/** The node's own line about a turn's checkout. */
export function WorkLine({ of }) {
  return of?.work && html`<p class="reason-text ${of.work_failed ? "bad" : ""}">${of.work}</p>`;
}

/** Without `whole`, the first input and the answer are left to the thread around it. */
export function Transcript({ turn, whole = false }) {
  const { steps, after, running, progress, error } = useTranscript(turn);
  const results = new Map(steps.filter((s) => s.kind === "result").map((s) => [s.call, s]));
  function shown(step, index) {
    const next = steps[index + 1];
    switch (step.kind) {
      case "call":
        return html`<${Call} call=${step} result=${results.get(step.call)} running=${running}
          waits=${turn.outcome === "suspend"} />`;
      case "input": {
        const head = html`<b>Received</b>
          <span class="preview" dir="auto">${gist(step.text)}</span>`;
        if (!whole && index === 0) return null;
        return html`<${Fold} head=${head}><${Json} value=${step.text} /><//>`;
      }
      case "note":
        return html`<p class="said note" dir="auto">${noteText(step.text)}</p>`;
      case "text":
        if (next?.kind === "answer" && next.text === step.text) return null;
        return html`<${Markdown} text=${step.text} />`;
      case "answer":
        return whole && html`<div class="answer">
          <${WorkLine} of=${step} /><${Markdown} text=${step.text} />
        </div>`;
      default:
        return null;
    }
  }
  const lines = steps.map(shown).filter(Boolean);
  const none = steps.length ? "It called no tool." : "This turn has no transcript.";
  const instead = running ? `${capital(progress || "working")}…` : none;
  return html`<div class="transcript">
    ${lines}<${Failure} error=${error} />
    ${!lines.length && !error &&
    html`<p class="muted">${after === undefined ? "Loading…" : instead}</p>`}
  </div>`;
}
