// Turns as lines under the heading of their day.

import { Avatar, Badge, Name, Prose, Rows, Section, Time } from "../../components.js";
import { duration } from "../../format.js";
import { groupBy, html } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { href } from "../../router.js";
import { capital, word } from "../../words.js";
import { costOf } from "../parts/bits.js";
import { Subject } from "../parts/subject.js";
import { outcomeOf, toneOfTurn, withoutRetries } from "./turns-table.js";

const DAY = new Intl.DateTimeFormat("en-GB", { weekday: "long", day: "numeric", month: "long" });

// The usual words for these events end in "from a colleague".
const OF_COLLEAGUES = new Map([["a2a_request", "Question"], ["a2a_message", "Answer"]]);

function dayOf({ started_at: at }) {
  const [day, other] = [new Date(at), new Date()];
  if (day.toDateString() === other.toDateString()) return "Today";
  other.setDate(other.getDate() - 1);
  return day.toDateString() === other.toDateString() ? "Yesterday" : DAY.format(day);
}

function wokenText({ woken_by: by, woken_as: as }) {
  if (by === "scheduler") return "A message from a schedule";
  const sender = by ? nameOf(by) : as === "task_assigned" && "an operator";
  const what = capital(word("event", as) || "message");
  return sender ? `${OF_COLLEAGUES.get(as) ?? what} from ${sender}` : what;
}

function Line({ turn, unnamed }) {
  const took = turn.outcome === "ack" && duration(turn.worked_s);
  const facts = [turn.attempts > 1 && `${turn.attempts} tries`, took, costOf(turn.spend)];
  const troubled = turn.reason && !["ack", "suspend"].includes(turn.outcome);
  return html`<li class="row turn-line">
    ${!unnamed &&
    html`<span class="person">
      <${Avatar} name=${turn.seat} size="sm" /><b class="cut"><${Name} handle=${turn.seat} /></b>
    </span>`}
    <div class="grow">
      <div class="cut">
        <${Subject} conversation=${turn.conversation} seat=${turn.seat}
          otherwise=${wokenText(turn)} />
      </div>
      ${troubled && html`<div class="cut muted small"><${Prose} text=${turn.reason} /></div>`}
    </div>
    <span class="muted">${facts.filter(Boolean).join(" · ")}</span>
    <a class="outcome" href=${href("turns", turn.id)} title="Open the turn">
      <${Badge} tone=${toneOfTurn(turn)}>${capital(outcomeOf(turn.outcome))}<//>
    </a>
    <${Time} at=${turn.started_at} short="clock" />
  </li>`;
}

/** `turns` are the newest first. `unnamed` leaves the agent out. */
export function TurnLines({ turns, unnamed = false }) {
  const line = (turn) => html`<${Line} key=${turn.id} turn=${turn} unnamed=${unnamed} />`;
  const day = ([title, rows]) =>
    html`<${Section} key=${title} title=${title}><${Rows}>${rows.map(line)}<//><//>`;
  return [...groupBy(withoutRetries(turns), dayOf)].map(day);
}
