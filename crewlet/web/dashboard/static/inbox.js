// What waits for a person. The frame reads it once, for the menu, the inbox, cards and threads.

import { get, session, useLoad } from "./api.js";
import { domains } from "./domains.js";
import { store, useEffect } from "./lib.js";
import { useNews } from "./live.js";
import { INBOX_KINDS } from "./routes.js";

const EVERY_S = 5;
const NEWS_MS = 2000;

/** The result of `useLoad`. `data.rows` are the requests and failures of /todo, `data.asked` the
 *  items that ask me, and `data.added` the sections of `INBOX_KINDS`. */
export const inbox = store({ loading: true });

/** The number of things that wait for the person at this browser. */
export const waiting = store(0);

/** Whether the node would take this session's answer to a row of /todo. */
export function isMine({ kind, people }) {
  const { person } = session.get();
  const forAnyone = kind === "failed" || (kind === "question" && !people.length);
  return !person || forAnyone || people.includes(person);
}

/** A feature that is off, or that this session may not read, has no rows. */
async function addedSection([kind, file], todo) {
  const { title, icon, load, default: Row } = await import(`./pages/parts/${file}.js`);
  const loaded = (await load?.().catch(() => null)) ?? [];
  return { title, icon, Row, rows: [...todo.filter((row) => row.kind === kind), ...loaded] };
}

export function useInboxOfNode() {
  const { person } = session.use();
  const asksMe = Boolean(person && domains.use().tracker);
  async function load() {
    const asked = asksMe && get("/work", { asked_of: person, read_level: "stale" });
    const [{ rows }, work] = await Promise.all([get("/todo"), asked && asked.catch(() => null)]);
    const kinds = Object.entries(INBOX_KINDS);
    return {
      rows: rows.filter((row) => !Object.hasOwn(INBOX_KINDS, row.kind)),
      asked: work?.items ?? [],
      added: await Promise.all(kinds.map((kind) => addedSection(kind, rows))),
    };
  }
  const variant = `${asksMe} ${useNews("", NEWS_MS)}`;
  const result = useLoad("inbox", load, { every: EVERY_S, variant });
  const { data, error } = result;
  useEffect(() => {
    inbox.set(result);
    const mine = data && [data.rows.filter(isMine), data.asked, data.added.map((one) => one.rows)];
    waiting.set(mine?.flat(2).length ?? 0);
  }, [data, error]);
}
