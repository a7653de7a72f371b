// The live stream: one WebSocket for the tab, whose frames reach the page four times a second.

import { get, refresh } from "./api.js";
import { store, useEffect, useState } from "./lib.js";

const RENDER_MS = 250;
const EVENTS_KEPT = 400;
const SECONDS_KEPT = 300;
const FIRST_RETRY_MS = 500;
const LAST_RETRY_MS = 8000;
const NEWS = /^(agent_turn_(started|completed)|dead_letter_stored|sandbox_run_answered)$/;
const SILENT_MS = 20_000; // frames come at least once a second, so this connection is dead

/** "connecting", "live", "lost", or "blocked" if the node answers but no socket has ever opened. */
export const connection = store("connecting");

/** The last snapshot with all deltas applied; null before the first one. `seats` is a Map by
 *  handle, `received` counts the events since the snapshot, and `leftOut` those not sent. */
export const live = store(null);

/** The stream's `coverage` and `alarms`, for pages that need not render with every event. */
export const coverage = store(null);
export const alarms = store([]);

/** Each frame as it arrives, also while the tab is hidden. */
export const frames = store({});

let latest = null;
let timer = null;

export function seatsNow() {
  return latest?.seats ?? new Map();
}

function applied(state, delta) {
  const { seats = [], removed = [], events = [], series = [], left_out = 0, ...rest } = delta;
  const next = { ...state, ...rest, leftOut: state.leftOut + left_out };
  next.received = state.received + events.length + left_out;
  if (seats.length || removed.length) {
    next.seats = new Map(state.seats);
    for (const seat of seats) next.seats.set(seat.handle, seat);
    for (const handle of removed) next.seats.delete(handle);
  }
  if (events.length) next.events = [...events, ...state.events].slice(0, EVENTS_KEPT);
  if (series.length) {
    const points = new Map([...state.series, ...series].map((point) => [point.at, point]));
    next.series = [...points.values()].sort((a, b) => a.at - b.at).slice(-SECONDS_KEPT);
  }
  return next;
}

/** Hand the latest state to the page, unless that was just done or the tab is hidden. */
function publish() {
  if (timer || document.hidden || latest === live.get()) return;
  live.set(latest);
  coverage.set(latest?.coverage);
  alarms.set(latest?.alarms ?? []);
  timer = setTimeout(() => {
    timer = null;
    publish();
  }, RENDER_MS);
}

document.addEventListener("visibilitychange", publish);

/** A number that grows when a turn of the conversation ("": of any) starts or ends, at most once
 *  in `ms`. It grows once more after that time, because the record may lag behind the stream. */
export function useNews(conversation, ms) {
  const [count, setCount] = useState(0);
  useEffect(() => {
    const isNews = (row) => NEWS.test(row.type) && ["", row.conversation].includes(conversation);
    const newest = () => live.get()?.events.find(isNews)?.id;
    const grow = () => setCount((old) => old + 1);
    let seen = newest();
    let pause = null;
    function check(first) {
      if (pause || newest() === seen) return;
      seen = newest();
      if (first) grow();
      pause = setTimeout(() => {
        pause = null;
        grow();
        check(false);
      }, ms);
    }
    const stop = live.watch(() => check(true));
    return () => {
      stop();
      clearTimeout(pause);
    };
  }, [conversation]);
  return count;
}

function receive(frame) {
  if (frame.type === "snapshot") {
    const seats = new Map(frame.seats.map((seat) => [seat.handle, seat]));
    const missed = frame.missed?.events ?? 0;
    const received = (latest?.received ?? 0) + missed;
    latest = { ...frame, seats, received, leftOut: (latest?.leftOut ?? 0) + missed };
    if (["lost", "blocked"].includes(connection.get())) refresh();
    connection.set("live");
  } else if (frame.type === "delta" && latest) {
    latest = applied(latest, frame);
  }
  frames.set(frame);
  publish();
}

/** Connect, and reconnect until the returned function is called. */
export function connect() {
  let socket, retry, watchdog;
  let wait = FIRST_RETRY_MS;
  let failures = 0;
  function drop() {
    clearTimeout(watchdog);
    clearTimeout(retry);
    socket.onclose = socket.onmessage = null;
    socket.close();
  }
  function lost() {
    drop();
    if (connection.get() !== "blocked") connection.set("lost");
    // A browser hides why a handshake failed. This request notices a session that has ended, and
    // a proxy that passes everything but sockets.
    const unopened = (state) => () => latest || connection.set(state);
    get("/session").then(unopened(++failures > 1 ? "blocked" : "lost"), unopened("lost"));
    retry = setTimeout(open, wait * (0.5 + Math.random()));
    wait = Math.min(wait * 2, LAST_RETRY_MS);
  }
  function watch() {
    clearTimeout(watchdog);
    watchdog = setTimeout(lost, SILENT_MS);
  }
  function open() {
    socket = new WebSocket(new URL("ws/stream", location.href).href.replace(/^http/, "ws"));
    socket.onclose = lost;
    socket.onmessage = ({ data }) => {
      wait = FIRST_RETRY_MS;
      watch();
      receive(JSON.parse(data));
    };
    watch();
  }
  open();
  return () => {
    drop();
    latest = null;
    live.set(null);
    connection.set("connecting");
  };
}
