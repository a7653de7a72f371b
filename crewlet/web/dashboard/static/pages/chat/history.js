// What a chat has asked and what was answered, read in pages of the node's history.

import { get, useLoad } from "../../api.js";
import { Failure } from "../../components.js";
import { html, useRef, useState } from "../../lib.js";

const PAGE = 20;
const EVERY_S = 4;

const byId = (exchanges) => new Map(exchanges.map((one) => [one.event_id, one]));

/** Add the newest page to what is `known`. If they do not meet, the older part is read anew. */
function withNewest(known, page) {
  const meets = known && page.before && byId(known.exchanges).has(page.exchanges[0]?.event_id);
  if (!meets) return { ...page, newest: page, hasGap: false };
  const exchanges = [...byId([...known.exchanges, ...page.exchanges]).values()];
  return { ...known, exchanges, newest: page };
}

function withOlder(known, page) {
  const exchanges = [...byId([...page.exchanges, ...known.exchanges]).values()];
  return { ...known, exchanges, before: page.before, hasGap: known.hasGap || !page.complete };
}

/** `exchanges` are the oldest first. Only the newest page is read again when `news` changes, so a
 *  send costs the same in a chat of any length. */
export function useHistory(handle, conversation, news) {
  const path = `/history/${encodeURIComponent(handle)}`;
  const read = async (before) => (await get(path, { conversation, limit: PAGE, before })).rows[0];
  const newest = useLoad(conversation, () => read(""), { every: EVERY_S, variant: news });
  /** @type {State<Attempt>} */
  const [older, setOlder] = useState({});
  const known = useRef(null);
  if (newest.data && known.current?.newest !== newest.data) {
    known.current = withNewest(known.current, newest.data);
  }
  async function more() {
    const { before } = known.current;
    setOlder({ busy: true });
    try {
      const page = await read(before);
      if (known.current?.before === before) known.current = withOlder(known.current, page);
      setOlder({});
    } catch (error) {
      setOlder({ error });
    }
  }
  function reload() {
    known.current = null;
    newest.reload();
  }
  const { exchanges = [], before = "", hasGap = false } = known.current ?? {};
  const isPartial = hasGap || newest.data?.complete === false;
  return { ...newest, exchanges, hasOlder: Boolean(before), isPartial, older, more, reload };
}

const PARTIAL = new Error("Messages may be missing here, because a node is down or has crashed.");

/** The top of the thread: what could not be read, and the way to the earlier messages. */
export function EarlierMessages({ history: { error, isPartial, hasOlder, older, more, reload } }) {
  return html`<${Failure} error=${error ?? (isPartial && PARTIAL)} retry=${reload} />
    <${Failure} error=${older.error} retry=${more} />
    ${hasOlder && !older.error &&
    html`<button type="button" class="link" aria-busy=${older.busy} onClick=${more}>
      Show earlier messages
    </button>`}`;
}
