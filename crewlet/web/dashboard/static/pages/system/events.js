// The search of the record: filters, counts over time, and the events that match.

import { useGet } from "../../api.js";
import { AgentFilter, Card, CheckFilter, Filters, Loaded, Page } from "../../components.js";
import { SelectFilter, TextFilter } from "../../components.js";
import { Chart } from "../../components/chart.js";
import { counted, duration, number } from "../../format.js";
import { html, useMemo } from "../../lib.js";
import { href, navigate } from "../../router.js";
import { Chips, NoRows, pick } from "../parts/bits.js";
import { OneEvent } from "./event.js";
import { EventsTable } from "./events-table.js";
import { Export } from "./export.js";
import { More, coverageOf, usePages } from "../parts/paging.js";
import { PeriodFilter, Refresh, usePeriod } from "../parts/period.js";

const CATEGORIES = "a2a decision learning lifecycle notification system task webhook".split(" ");
const FROM_LINKS = ["conversation", "turn", "trace", "source", "node"];
const FILTERS = ["text", "category", "type", "seat", "failed", ...FROM_LINKS];
const SERIES = [
  { label: "Events", colour: "info" },
  { label: "Failed", colour: "bad" },
];
const MARGIN_MS = 10 * 60_000;

/** Without a chosen start, the bars begin shortly before the oldest match if that is known. */
function barsFilter(filter, page) {
  if (filter.since || page.cursor) return filter;
  return { ...filter, since: new Date(Date.parse(page.rows.at(-1).at) - MARGIN_MS).toISOString() };
}

function Bars({ series, query }) {
  const { bars, step_s: step } = series;
  const data = useMemo(
    () => [
      bars.map((bar) => Date.parse(bar.at) / 1000),
      bars.map((bar) => bar.count),
      bars.map((bar) => bar.failed || null),
    ],
    [bars],
  );
  const sum = (name) => bars.reduce((total, bar) => total + bar[name], 0);
  const totals = `${counted(sum("count"), "event")} in ${duration(bars.length * step)}`;
  const label = `${totals}, ${number(sum("failed"))} failed`;
  function zoom(index) {
    const since = new Date(bars[index].at);
    const until = new Date(since.getTime() + step * 1000).toISOString();
    navigate(href("events", { ...query, last: "", since: since.toISOString(), until }));
  }
  const hint = html`<span class="muted">A bar is ${duration(step)}; click one to zoom in.</span>`;
  return html`<${Card} title=${label} actions=${hint} class="bars">
    <${Chart} label=${label} data=${data} series=${SERIES} height=${110} onPick=${zoom} bars />
  <//>`;
}

function Search({ query }) {
  const filter = { ...pick(query, FILTERS), ...usePeriod(query) };
  const events = usePages("/events", filter);
  const found = events.data?.rows.length > 0;
  const bars = found ? barsFilter(filter, events.data) : {};
  const series = useGet(found ? "/events/series" : null, bars);
  const coverage = coverageOf(events.data, series.data);
  return html`<${Page} title="Events" actions=${html`<${Refresh} />`} coverage=${coverage}>
    <${Filters}>
      <${TextFilter} name="text" label="Text" placeholder="in the summary" />
      <${SelectFilter} name="category" label="Category" options=${CATEGORIES} />
      <${TextFilter} name="type" label="Type" placeholder="agent_turn_*" />
      <${AgentFilter} />
      <${PeriodFilter} />
      <${CheckFilter} name="failed" label="Failed only" />
      <${Chips} names=${FROM_LINKS} />
    <//>
    ${series.loading && html`<${Card} class="bars"><p class="loading">Counting…</p><//>`}
    ${series.error && html`<p class="banner warn">No bars: ${series.error.message}</p>`}
    ${series.data?.bars.length > 0 && html`<${Bars} series=${series.data} query=${query} />`}
    <${Card}
      title=${found && "Newest first"}
      actions=${found && html`<${Export} filter=${filter} />`}
    >
      <${Loaded} of=${events}>
        ${(page) =>
          html`<${EventsTable}
              rows=${page.rows}
              empty=${html`<${NoRows} plural="events" page=${page} />`}
            />
            <${More} of=${events} noun="event" />`}
      <//>
    <//>
  <//>`;
}

export default function Events({ params, query }) {
  return params.id ? html`<${OneEvent} id=${params.id} />` : html`<${Search} query=${query} />`;
}
