// What a page had loaded, and where it was scrolled to, for the browser's Back and Forward.

import { useState } from "./lib.js";

const VISITS = 50;
const RESTORE_MS = 5000;

const visits = new Map();

/** Names the entry of the browser's history, with its filters. */
function visitId() {
  if (!history.state?.visit) history.replaceState({ visit: Math.random() }, "");
  return `${history.state.visit} ${location.hash}`;
}

export const recall = (name) => visits.get(visitId())?.[name];

export function remember(name, value) {
  visits.set(visitId(), { ...visits.get(visitId()), [name]: value });
  if (visits.size > VISITS) visits.delete(visits.keys().next().value);
}

/** Like `useState`, but it starts with the value that this visit had last. */
export function useRemembered(name, first) {
  const [value, set] = useState(() => recall(name) ?? first);
  function change(next) {
    remember(name, next);
    set(next);
  }
  return [value, change];
}

/** Scroll to `top` once the rows have loaded, unless the reader moves first. Returns a function
 *  that gives up. */
export function scrollBack(element, top) {
  const moved = new AbortController();
  const stop = () => moved.abort();
  for (const type of ["wheel", "pointerdown", "keydown"]) {
    addEventListener(type, stop, { signal: moved.signal });
  }
  const until = performance.now() + RESTORE_MS;
  function step(now) {
    if (moved.signal.aborted) return;
    element.scrollTop = top;
    if (element.scrollTop >= top - 1 || now > until) stop();
    else requestAnimationFrame(step);
  }
  requestAnimationFrame(step);
  return stop;
}

history.scrollRestoration = "manual";
addEventListener("scroll", () => remember("scroll", scrollY), { passive: true });
