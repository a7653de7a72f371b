// The part of the report below the inbox: what is stuck, what was done, and what it cost.

import { useGet } from "../../api.js";
import { Failure, Prose, Time } from "../../components.js";
import { Markdown } from "../../components/markdown.js";
import { hasMerges } from "../../domains.js";
import { counted, money } from "../../format.js";
import { html } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { href } from "../../router.js";
import { capital } from "../../words.js";
import { withNames } from "../work/sentence.js";
import { STALLED } from "../work/status.js";
import { UndoButton } from "../work/undo.js";

const EVERY_S = 30;
const TONES = { stalled: "bad", failed: "bad", held: "warn", merged: "good", passed: "good" };

const keyOf = (row) => row.key || row.commit || row.turn_id;
const because = (reason) => (reason ? ` (${withNames(reason)})` : "");

function Line({ row }) {
  const isUnchecked = row.state === "done" && !row.parts;
  const tone = TONES[row.code ?? row.verdict] ?? (isUnchecked ? "warn" : "");
  const cost = row.cost_usd + row.parts_cost_usd;
  const isGoal = hasMerges.use() && row.parts > 0 && row.verdict !== "undone";
  return html`<li class="row" data-subject="report ${row.key}">
    <a class="grow subject" href=${href("work", row.key)}>
      <span class="key">${row.key}</span> <bdi>${row.title}</bdi>
    </a>
    <span class="status ${tone}">${row.code === "stalled" ? STALLED : capital(withNames(row.text))}${because(row.reason)}</span>
    ${cost > 0 && html`<span class="muted number">${money(cost, row.cost_guessed)}</span>`}
    ${(row.verdict === "merged" || isGoal) && html`<${UndoButton} item=${row.key} class="ghost" />`}
  </li>`;
}

function MergeLine({ row: { items: [key], seat, branch, commit, reason, undone } }) {
  return html`<li class="row">
    <a class="grow subject" href=${key ? href("work", key) : href("seats", seat)}>
      <span class="key">${key ?? nameOf(seat)}</span> <bdi>${branch}</bdi>
    </a>
    <span class="status ${undone ? "warn" : "good"}">
      ${undone ? capital(withNames(undone)) : `Merged ${commit.slice(0, 7)}${because(reason)}`}
    </span>
    ${key && !undone && html`<${UndoButton} item=${key} class="ghost" />`}
  </li>`;
}

const ANSWER_CHARS = 300;

function AnswerLine({ row: { key, schedule, seat, text, turn_id: turn } }) {
  const half = ANSWER_CHARS / 2;
  const said = text.length > ANSWER_CHARS ? `${text.slice(0, half)} […] ${text.slice(-half)}` : text;
  return html`<li class="row">
    <a class="grow subject" href=${key ? href("work", key) : href("turns", turn)}>
      <span class="key">${key || schedule}</span> ${nameOf(seat)} says:
    </a>
    <div class="said"><${Markdown} text=${said} /></div>
  </li>`;
}

function Notes({ report }) {
  const { cost_usd: cost, budget_usd: budget, crashes, coverage } = report;
  const least = coverage.missing.cost || report.unpriced_requests ? "at least " : "";
  const backup = "No backup was made in the last 7 days. To make one, run `crewlet backup DIR` on the server.";
  const isUnchecked = ({ state, parts, verdict }) => state === "done" && !parts && (!verdict || verdict === "not checked");
  const notes = [
    report.done.some(isUnchecked) &&
      "“Not checked” means that no automatic test has run on that work. It needs no answer, but you may want to read it.",
    cost !== null &&
      html`The last 24 hours cost ${least}<a href=${href("spend")}>${money(cost, report.guessed_requests > 0)}</a>.
        ${budget !== null && ` The budget is ${money(budget)} a day.`}`,
    crashes.length > 0 &&
      html`${counted(crashes.length, "restart")} after a crash or a forced stop, the last${" "}
        <${Time} at=${crashes.at(-1)} ago />.`,
    report.skipped_fires > 0 &&
      `Schedules skipped ${counted(report.skipped_fires, "message")} that had waited too long.`,
    report.backup_overdue && html`<${Prose} text=${backup} />`,
    coverage.omitted > 0 && `The board has ${counted(coverage.omitted, "more item")}.`,
  ];
  const line = (note) => html`<p class="muted small">${note}</p>`;
  return html`<div>${notes.filter(Boolean).map(line)}</div>`;
}

function Undone({ revision }) {
  return html`<p class="banner warn" role="status">
    A restart has undone changes to the team, because the company file lacks them. To bring them
    back, revert to revision ${revision} in the <a href=${href("team", { tab: "history" })}>team's history</a>.
  </p>`;
}

/** `missing` has the reason for each part of the report that could not be read. */
export function Missing({ missing = {}, except = {} }) {
  const banner = ([part, why]) =>
    html`<p class="banner warn" role="status">Incomplete (${part}): <${Prose} text=${why} /></p>`;
  return Object.entries(missing).filter(([part]) => !except[part]).map(banner);
}

/** `now` is the inbox's own reading, which is more recent. `Group` renders a section of rows. */
export function Report({ now, Group }) {
  const { data, error, reload } = useGet("/report", null, { every: EVERY_S });
  const report = data?.rows[0];
  const group = (title, rows, Row = Line) =>
    rows?.length > 0 &&
    html`<${Group} title=${title} rows=${rows} Row=${Row} keyOf=${keyOf} isHistory />`;
  const ended = report?.done.toReversed() ?? [];
  const closed = ended.filter((row) => row.verdict !== "undone");
  const isUnlisted = ({ commit }) => report.done.every((row) => row.commit !== commit);
  return html`${group("Cannot go on yet", now.stuck.filter((row) => !row.moves))}
    ${group("Waiting", now.stuck.filter((row) => row.moves))}
    ${group("Done in the last 24 hours", closed.filter((row) => row.state !== "dropped"))}
    ${group("Other merges", report?.merges.filter(isUnlisted).toReversed(), MergeLine)}
    ${group("Undone", ended.filter((row) => row.verdict === "undone"))}
    ${group("Dropped", closed.filter((row) => row.state === "dropped"))}
    ${group("Answers", report?.answers, AnswerLine)}
    ${report?.undone_revision && html`<${Undone} revision=${report.undone_revision} />`}
    <${Failure} error=${error} retry=${reload} />
    <${Missing} missing=${report?.coverage.missing} except=${now.missing} />
    ${report && html`<${Notes} report=${report} />`}`;
}
