// A table of turns, and the badge of a turn's outcome.

import { Badge, Prose, SeatLink, Table, Time } from "../../components.js";
import { duration, number } from "../../format.js";
import { html } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { href } from "../../router.js";
import { word } from "../../words.js";
import { IdLink, costOf } from "../parts/bits.js";
import { Subject } from "../parts/subject.js";

const HOLDS = ["unavailable", "misconfigured", "over_budget"];
const TONES = new Map(
  Object.entries({ ack: "good", running: "info", stopped: "", misconfigured: "bad" }),
);

function isRetryOf(turn, later) {
  const same = (field) => turn[field] === later[field];
  if (turn.outcome === "nak") return ["outcome", "conversation", "reason"].every(same);
  return HOLDS.includes(turn.outcome) && same("outcome");
}

export function toneOfTurn({ outcome, failed }) {
  return failed ? "bad" : (TONES.get(outcome) ?? "warn");
}

/** A held agent tries again and again, and so does one that fails for the same reason.
 *  Of such a series, newest first, only the latest is kept, and its `attempts` count the others.
 *  `series` is the id of the first. */
export function withoutRetries(turns) {
  const last = new Map();
  return turns.flatMap((turn) => {
    const later = last.get(turn.seat);
    if (later && isRetryOf(turn, later)) {
      later.rows += 1;
      later.attempts = Math.max(later.attempts ?? 1, later.rows); // a failed turn counts the earlier ones
      later.series = turn.id;
      return [];
    }
    last.set(turn.seat, { ...turn, series: turn.id, rows: 1 });
    return [last.get(turn.seat)];
  });
}

/** Beside an item's title, "done" would be read as the state of the item, and "waiting" as true now. */
export const outcomeOf = (outcome) => word(["ack", "suspend"].includes(outcome) ? "did" : "outcome", outcome);

export function Outcome({ outcome, failed }) {
  return html`<${Badge} tone=${toneOfTurn({ outcome, failed })}>${outcomeOf(outcome)}<//>`;
}

export function wokenBy({ woken_by: by, woken_as: as }) {
  return [by && nameOf(by), word("event", as)].filter(Boolean).join(": ");
}

function about(turn) {
  return html`<${Subject} conversation=${turn.conversation} seat=${turn.seat} />${" "}
    <span class="muted" title=${turn.reason}><${Prose} text=${turn.reason || wokenBy(turn)} /></span>`;
}

const COLUMNS = [
  {
    title: "Turn",
    width: "6rem",
    minor: true,
    cell: (turn) => html`<${IdLink} to="turns" id=${turn.id} short />`,
  },
  {
    title: "Started",
    class: "time",
    minor: true,
    cell: (turn) => html`<${Time} at=${turn.started_at} />`,
  },
  { title: "Agent", width: "8rem", cell: (turn) => html`<${SeatLink} handle=${turn.seat} />` },
  {
    title: "Outcome",
    width: "9rem",
    cell: (turn) =>
      html`<a href=${href("turns", turn.id)}><${Outcome} ...${turn} /></a>${turn.attempts > 1 &&
      html` <span class="muted" title="${turn.attempts} attempts">×${turn.attempts}</span>`}`,
  },
  { title: "About", cell: about },
  {
    title: "Took",
    width: "5rem",
    number: true,
    minor: true,
    cell: (turn) => duration(turn.duration_s),
  },
  {
    title: "Tokens",
    width: "6rem",
    number: true,
    minor: true,
    cell: (turn) => number(turn.tokens || null),
  },
  {
    title: "Cost",
    width: "9rem",
    number: true,
    minor: true,
    cell: (turn) => costOf(turn.spend) ?? "–",
  },
];

export function TurnsTable({ rows, empty }) {
  const key = (turn) => turn.id;
  return html`<div class="turns">
    <${Table} label="Turns" columns=${COLUMNS} rows=${rows} rowKey=${key} empty=${empty} windowed />
  </div>`;
}
