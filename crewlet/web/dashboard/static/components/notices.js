// The notice at the edge of the window, which reports the result of an act.

import { html, store } from "../lib.js";
import { Icon, IconButton } from "./icons.js";
import { Prose } from "./text.js";

const NOTICE_MS = 8000;
const EFFECT_MS = 15_000;
const RECHECK_MS = 3000;

const notice = store(null);
const effect = store(null);

let writes = 0;

/** Tell the notices that a write has succeeded. */
export const noteSuccess = () => writes++;

/** A failure stays for as long as `holds()` says that it is true, or else until a later write succeeds. */
export function notify(text, tone = "good", holds = null) {
  const [shown, before] = [{ text, tone }, writes];
  async function recheck() {
    if (notice.get() !== shown) return;
    const isTrue = tone === "bad" && (holds ? await holds() : writes === before);
    if (isTrue) setTimeout(recheck, RECHECK_MS);
    else if (notice.get() === shown) notice.set(null);
  }
  notice.set(shown);
  setTimeout(recheck, NOTICE_MS);
}

/** Which merges the last write has held or freed. It stands beside that write's own notice. */
export function notifyEffect(text) {
  const shown = { text, tone: "warn" };
  effect.set(shown);
  setTimeout(() => effect.get() === shown && effect.set(null), EFFECT_MS);
}

export const notifyFailure = (error) => notify(error.message, "bad");

function Notice({ of }) {
  const shown = of.use();
  return shown && html`<div class="notice banner ${shown.tone}">
    <${Icon} name=${shown.tone === "good" ? "circle-check" : "circle-alert"} tone=${shown.tone} />
    <${Prose} text=${shown.text} />
    <${IconButton} icon="x" label="Dismiss" onClick=${() => of.set(null)} />
  </div>`;
}

export function Notices() {
  return html`<div class="notices" role="status">
    <${Notice} of=${notice} /><${Notice} of=${effect} />
  </div>`;
}
