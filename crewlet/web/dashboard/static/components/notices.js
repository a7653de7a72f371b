// The notice at the edge of the window, which reports the result of an act.

import { html, store } from "../lib.js";
import { Icon, IconButton } from "./icons.js";
import { Prose } from "./text.js";

const NOTICE_MS = 8000;

const notice = store(null);

/** A failure stays until it is dismissed. */
export function notify(text, tone = "good") {
  const shown = { text, tone };
  notice.set(shown);
  if (tone !== "bad") setTimeout(() => notice.get() === shown && notice.set(null), NOTICE_MS);
}

export const notifyFailure = (error) => notify(error.message, "bad");

export function Notices() {
  const shown = notice.use();
  return html`<div class="notices" role="status">
    ${shown &&
    html`<div class="notice banner ${shown.tone}">
      <${Icon} name=${shown.tone === "good" ? "circle-check" : "circle-alert"} tone=${shown.tone} />
      <${Prose} text=${shown.text} />
      <${IconButton} icon="x" label="Dismiss" onClick=${() => notice.set(null)} />
    </div>`}
  </div>`;
}
