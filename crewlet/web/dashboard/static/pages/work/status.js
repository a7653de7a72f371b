// The one status of an item's work, which its card and its page derive in the same way.

import { session } from "../../api.js";
import { html, useEffect, useState } from "../../lib.js";
import { inbox, isMine } from "../../inbox.js";
import { live } from "../../live.js";
import { nameOf } from "../../roster.js";
import { causeOf } from "../../states.js";
import { isOpen } from "./work.js";

export const STALLED = "Stalled: its agent has stopped. A comment wakes it";

// A seat fetches ahead, so messages in flight beyond the first may be waiting too.
const hasQueue = (seat) => seat?.waiting > 0 || seat?.in_flight > 1;

/** The live seats, but a component renders again only if a state or a queue's emptiness changes. */
export function useSeats() {
  const [, setSeen] = useState("");
  const mark = (seat) => `${seat.handle} ${seat.state} ${hasQueue(seat)}`;
  const changed = () => setSeen([...(live.get()?.seats.values() ?? [])].map(mark).join());
  useEffect(() => {
    changed();
    return live.watch(changed);
  }, []);
  return live.get()?.seats ?? new Map();
}

/** `rows` are those of /todo, `turns` the newest first. Both may cover other items too. */
export function statusOf(item, { rows = [], turns = [], seats }) {
  const own = (one) => one.conversation === `tracker:${item.key}`;
  const request = rows.find((row) => own(row) && row.kind !== "failed");
  if (request) {
    const who = isMine(request) ? "you" : request.people.map(nameOf).join(" or ") || "an operator";
    return { tone: "warn", text: `Waits for ${who}` };
  }
  const isAtWork = (turn) => ["working", "stuck"].includes(seats.get(turn.seat)?.state);
  const running = turns.find((turn) => own(turn) && turn.outcome === "running" && isAtWork(turn));
  if (running) return { tone: "info busy", text: `${nameOf(running.seat)} is working` };
  if (!isOpen(item.state)) return null;
  const [last, seat] = [turns.find(own), seats.get(item.assignee)];
  if (rows.some(own) || last?.outcome === "abandon") return { tone: "bad", text: "Failed" };
  const { asked = [], review = [], stuck = [], stalled = [] } = inbox.get().data ?? {};
  const needs = [...asked, ...review].filter(({ key }) => key === item.key);
  const isYours = ({ need }) => session.get().role !== "viewer" && (need.kind === "review" || isMine(need));
  if (needs.some(isYours)) return { tone: "warn", text: "Waits for you" };
  if (seat?.held) {
    const how = seat.state === "paused" ? "is paused" : "cannot work now";
    return { tone: "warn", text: `${nameOf(seat.handle)} ${how}`, why: causeOf(seat.state) };
  }
  const isNews = !last || Date.parse(item.changed_at) > Date.parse(last.started_at);
  if (hasQueue(seat) && isNews && item.changed_by !== item.assignee) {
    return { tone: "", text: "Queued" };
  }
  if (last?.outcome === "stopped") return { tone: "", text: "Stopped" };
  if (last?.failed) return { tone: "bad", text: "Failed" };
  const idle = [...stalled, ...stuck.filter(({ code }) => code === "stalled")];
  if (!idle.some(({ key }) => key === item.key)) return null;
  return { tone: "bad", text: STALLED };
}

export function Status({ status }) {
  if (!status) return null;
  return html`<span class="status ${status.tone}" title=${status.why}>${status.text}</span>`;
}
