// The period of a page: `last` (such as "1h") or `since` and `until`, all in the URL.

import { refresh } from "../../api.js";
import { html, store, useMemo } from "../../lib.js";
import { route, setQuery } from "../../router.js";

const DAY = 86400;
/** @type {Map<string, [label: string, seconds: number]>} */
const PERIODS = new Map([
  ["15m", ["Last 15 minutes", 900]],
  ["1h", ["Last hour", 3600]],
  ["24h", ["Last 24 hours", DAY]],
  ["7d", ["Last 7 days", 7 * DAY]],
  ["", ["Last 30 days", 0]],
]);
const CUSTOM = "custom";

const refreshes = store(0);

/** Return `since` and `until` for the API. They stay fixed while the user pages. */
export function usePeriod({ last, since, until }) {
  return useMemo(() => {
    const seconds = PERIODS.get(last)?.[1];
    if (since || until || !seconds) return { since, until };
    return { since: new Date(Date.now() - seconds * 1000).toISOString() };
  }, [last, since, until, refreshes.use()]);
}

export function Refresh() {
  function clicked() {
    refreshes.set(refreshes.get() + 1);
    refresh();
  }
  return html`<button type="button" onClick=${clicked}>Refresh</button>`;
}

function localText(instant) {
  const date = new Date(instant ?? "");
  if (Number.isNaN(date.getTime())) return "";
  return new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
}

/** A day and a time are two inputs, because one for both has no value until it has both.
 *  `bound` is the time of a day that has none yet. */
function Instant({ name, label, value, bound }) {
  const [day = "", time = ""] = localText(value).split("T");
  function change(nextDay, nextTime) {
    const date = new Date(`${nextDay}T${nextTime || bound}`);
    setQuery({ last: CUSTOM, [name]: Number.isNaN(date.getTime()) ? "" : date.toISOString() });
  }
  // While its year is typed, a date passes through the first centuries.
  const dayChanged = ({ target }) => target.validity.valid && change(target.value, time);
  return html`<div class="field instant">
    <span aria-hidden="true">${label}</span>
    <input type="date" aria-label=${label} min="2000-01-01" value=${day} onChange=${dayChanged} />
    <input type="time" aria-label="${label}, time of day" step="1" value=${time} disabled=${!day}
      onChange=${({ target }) => change(day, target.value)} />
  </div>`;
}

export function PeriodFilter() {
  const { last, since, until } = route.use().query;
  const custom = Boolean(since || until) || last === CUSTOM;
  const changed = (event) => setQuery({ last: event.target.value, since: "", until: "" });
  return html`<label class="field">
      <span>Period</span>
      <select value=${custom ? CUSTOM : PERIODS.has(last) ? last : ""} onChange=${changed}>
        ${[...PERIODS].map(([value, [text]]) => html`<option value=${value}>${text}</option>`)}
        <option value=${CUSTOM}>From, until</option>
      </select>
    </label>
    ${custom &&
    html`<${Instant} name="since" label="From" value=${since} bound="00:00:00" />
      <${Instant} name="until" label="Until" value=${until} bound="23:59:59" />`}`;
}
