// Finds out what a bare id names, and opens it if it names one thing.

import { useGet } from "../api.js";
import { Card, Empty, Failure, Loaded, Loading, Page } from "../components.js";
import { ITEM_KEY } from "../domains.js";
import { html, useEffect } from "../lib.js";
import { href, navigate } from "../router.js";

const IN_HISTORY = ["turn", "event", "trace", "conversation", "seat"];

export default function Find({ query }) {
  const id = (query.id ?? "").trim();
  const found = useGet(id ? "/find" : null, { id });
  const kinds = IN_HISTORY.filter((kind) => found.data?.kinds.includes(kind));
  // Runs and asks are in the coordination store, not in the record.
  const elsewhere = Boolean(found.data) && !kinds.length;
  const runs = useGet(elsewhere ? "/runs" : null);
  const asks = useGet(elsewhere ? "/asks" : null, { all: true });
  const item = useGet(ITEM_KEY.test(id) ? `/work/${id}` : null, { comments: 1 });
  const unread = item.error?.status === 404 ? null : item.error;
  const places = [
    item.data && ["item", href("work", item.data.key)],
    ...kinds.map((kind) => [kind, href(`${kind}s`, id)]),
    ...(found.data?.turns ?? []).map((whole) => [`turn ${whole}`, href("turns", whole)]),
    ...(found.data?.events ?? []).map((whole) => [`event ${whole}`, href("events", whole)]),
    runs.data?.rows.some((row) => row.run_id === id) && ["run", href("approvals", { run: id })],
    asks.data?.rows.some((row) => row.channel === id) && ["ask", href("asks", { channel: id })],
  ].filter(Boolean);
  const only = !found.loading && !item.loading && places.length === 1 && places[0][1];
  useEffect(() => {
    if (only) navigate(only, { replace: true });
  }, [only]);
  function result({ coverage }) {
    if (only || runs.loading || asks.loading || item.loading) {
      return html`<${Loading} />`;
    }
    if (places.length) {
      return html`<ul class="found">
        ${places.map(([kind, link]) => html`<li><a href=${link}>Open the ${kind}</a></li>`)}
      </ul>`;
    }
    const sure = coverage.complete && !runs.error && !asks.error && !unread;
    return html`<${Failure} error=${runs.error ?? asks.error ?? unread} />
      <${Empty} title=${sure ? "Nothing has this id" : "Nothing that could be read has this id"}>
        The record keeps 30 days by default.${" "}
        <a href=${href("events", { text: id })}>Search the events for this text</a>
      <//>`;
  }
  return html`<${Page}
    title="Find"
    about=${html`<span class="mono">${id}</span>`}
    coverage=${found.data?.coverage}
  >
    <${Card}>
      ${!id &&
      html`<${Empty}>
        Press <code>/</code> and enter the id of a turn, event, trace, conversation, seat, run
        or ask, or the key of an item.
      <//>`}
      <${Loaded} of=${found}>${result}<//>
    <//>
  <//>`;
}
