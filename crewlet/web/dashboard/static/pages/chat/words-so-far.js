// The words of a running turn as they come, until its answer takes their place.
// A stopped turn has no answer, so its words stay until the page is left.

import { useOperator } from "../../api.js";
import { Markdown } from "../../components/markdown.js";
import { html, useEffect, useRef, useState } from "../../lib.js";
import { queryString } from "../../router.js";
import { Message } from "../parts/thread.js";

const STREAM_S = 600;
const REDRAW_MS = 50;
const ANSWER_MS = 2000;

/** A browser has six connections to a node for all its tabs, so a hidden tab keeps none. */
function useIsVisible() {
  const [isVisible, set] = useState(!document.hidden);
  useEffect(() => {
    const changed = () => set(!document.hidden);
    document.addEventListener("visibilitychange", changed);
    return () => document.removeEventListener("visibilitychange", changed);
  }, []);
  return isVisible;
}

/** Call `show` with the turn's draft as it changes. Returns the function that stops this. */
function follow(turn, show) {
  const query = queryString({ handle: turn.seat, timeout_s: STREAM_S });
  const source = new EventSource(`./answers/${encodeURIComponent(turn.id)}/stream${query}`);
  let text = "";
  let timer = 0;
  function take(event) {
    text = (event.type === "append" ? text : "") + JSON.parse(event.data).text;
    timer ||= setTimeout(() => {
      timer = 0;
      show(text);
    }, REDRAW_MS);
  }
  source.addEventListener("append", take);
  source.addEventListener("replace", take);
  return () => {
    source.close();
    clearTimeout(timer);
  };
}

export function WordsSoFar({ turn, answer }) {
  const [text, setText] = useState("");
  const isRunning = turn.outcome === "running";
  // A stop empties the draft just before the page hears of it.
  const written = useRef("");
  if (text) written.current = text;
  const [isOperator, isVisible] = [useOperator(), useIsVisible()];
  useEffect(() => {
    if (isRunning) return isOperator && isVisible ? follow(turn, setText) : undefined;
    // The page reads the answer only after it has heard of the turn's end.
    const timer = setTimeout(() => setText(""), turn.outcome === "ack" ? ANSWER_MS : 0);
    return () => clearTimeout(timer);
  }, [isRunning, isOperator, isVisible]);
  const isStopped = turn.outcome === "stopped";
  const shown = isStopped ? written.current : text;
  if (!shown || (answer && !isRunning)) return null;
  const about = isStopped ? " · stopped before the end" : " · writing";
  return html`<${Message} by=${turn.seat} at=${turn.started_at} about=${about}>
    <${Markdown} text=${shown} />
  <//>`;
}
