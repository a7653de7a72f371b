// What the agents have learned, what they propose, and what reflection costs.

import { useGet } from "../../api.js";
import { Empty, Loaded, Page, Person, Table, Tabs } from "../../components.js";
import { money, number } from "../../format.js";
import { html } from "../../lib.js";
import { HOW, LessonList, Teach, inState } from "./lessons.js";

const TABS = { lessons: "Lessons", closed: "Rejected and removed", weeks: "By week" };

const WEEKS = [
  { title: "Week", cell: (row) => row.week },
  { title: "Agent", cell: (row) => html`<${Person} handle=${row.seat} />` },
  { title: "Turns", number: true, cell: (row) => number(row.turns) },
  { title: "Corrections", number: true, cell: (row) => number(row.corrections) },
  { title: "Failed calls", number: true, minor: true, cell: (row) => number(row.failed_calls) },
  { title: "Per turn", number: true, minor: true, cell: (row) => money(row.usd_per_turn, row.cost_guessed) },
  { title: "Reflection", number: true, minor: true, cell: (row) => money(row.reflection_usd, row.cost_guessed) },
];

function Weeks() {
  const empty = "Turns are counted for agents with the key “learning” in the company file.";
  return html`<${Loaded} of=${useGet("/lessons/stats")}>
    ${({ rows }) => html`<${Table} label="Learning by week" columns=${WEEKS} empty=${empty}
      rows=${rows.toSorted((a, b) => b.week.localeCompare(a.week))}
      rowKey=${(row) => `${row.seat} ${row.week}`} />`}
  <//>`;
}

function Lessons({ closed }) {
  function lists({ rows: all }) {
    const rows = closed ? inState(all, "rejected", "removed") : all;
    if (closed && !rows.length) return html`<${Empty}>Nothing was rejected or removed lately.<//>`;
    if (closed) return html`<${LessonList} title="In the last 90 days" rows=${rows} seat />`;
    if (!rows.length) return html`<${Empty} icon="graduation-cap" title="No lessons yet">${HOW}<//>`;
    return html`<${LessonList} title="Proposals" rows=${inState(rows, "proposed")} seat />
      <${LessonList} title="Active" rows=${inState(rows, "active")} seat />`;
  }
  const result = useGet("/lessons", { state: closed && "all" }, { every: 15 });
  return html`<${Loaded} of=${result}>${lists}<//>`;
}

export default function Learning({ query }) {
  const seats = useGet("/company").data?.rows[0].seats ?? [];
  const agents = seats.filter((one) => one.remembers).map((one) => [one.handle, one.name]);
  return html`<div class="column-page">
    <${Page} title="Learning" about="A proposal reaches no agent until a person accepts it."
      actions=${agents.length > 0 && html`<${Teach} agents=${agents} primary />`}>
      <${Tabs} tabs=${TABS} />
      ${query.tab === "weeks" ? html`<${Weeks} />` : html`<${Lessons} closed=${query.tab === "closed"} />`}
    <//>
  </div>`;
}
