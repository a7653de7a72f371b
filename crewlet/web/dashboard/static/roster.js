// The company's name and its seats, for names and avatars on every page.

import { get } from "./api.js";
import { store, useEffect } from "./lib.js";
import { live } from "./live.js";

const EVERY_MS = 60_000;

/** The rows of /seats by handle. Their states are old: `live` has the current ones. */
export const roster = store(new Map());
export const companyName = store("");

/** The name of a seat, or of an author such as `operator:root`. */
export function nameOf(handle) {
  return roster.get().get(handle)?.name ?? String(handle ?? "").replace(/^operator:/, "");
}

export function reloadRoster() {
  const keep = ({ rows }) => roster.set(new Map(rows.map((seat) => [seat.handle, seat])));
  return get("/seats").then(keep, () => {}); // handles stand in until the next reading
}

/** /seats asks the broker about each mailbox, so it is read seldom, and when agents come or go. */
export function useRosterOfNode() {
  useEffect(() => {
    reloadRoster();
    let agents = null;
    const timer = setInterval(() => document.hidden || reloadRoster(), EVERY_MS);
    const stop = live.watch(() => {
      const name = live.get()?.company;
      if (name && name !== companyName.get()) companyName.set(name);
      const count = live.get()?.seats.size ?? agents;
      if (agents !== null && count !== agents) reloadRoster();
      agents = count;
    });
    return () => {
      clearInterval(timer);
      stop();
    };
  }, []);
}
