// Why an agent gets no work done now, and the buttons that help.

import { useGet } from "../../api.js";
import { html } from "../../lib.js";
import { live } from "../../live.js";
import { nameOf } from "../../roster.js";
import { href } from "../../router.js";
import { Hold, causeOf } from "../../states.js";
import { useSeats } from "../work/status.js";

const REFRESH = { every: 5 };

function Paused({ handle }) {
  const row = useGet(`/seats/${encodeURIComponent(handle)}`, null, REFRESH).data?.rows[0];
  const by = row?.paused_by_seat || row?.paused_by;
  const who = by ? `${nameOf(by)} has paused ${nameOf(handle)}` : `${nameOf(handle)} is paused`;
  return html`<b>${who}, so messages wait</b>
    ${row?.pause_reason && html`<p dir="auto">Reason: ${row.pause_reason}</p>`}
    <p>After Resume it reads the waiting messages. Work that was stopped stays stopped.</p>`;
}

/** The state lasts after the last try, until a turn succeeds. */
function Failing({ handle }) {
  const { waiting = 0, in_flight: fetched = 0 } = live.use()?.seats.get(handle) ?? {};
  return html`<div class="banner warn request" role="status">
    <b>The last try of ${nameOf(handle)} ended with an error</b>
    <p>
      ${waiting + fetched > 0
        ? "It goes on by itself. If a message fails at each try, your inbox asks what to do with it."
        : "It does not try that message again by itself, but it still takes new ones."}
    </p>
  </div>`;
}

/** What an answer to a request does while its agent is paused. Only a merge does not wait. */
export function WhilePaused({ handle, isMerge = false }) {
  if (useSeats().get(handle)?.state !== "paused") return null;
  const effect = isMerge
    ? "Merge works at once all the same. Work that you send back waits until you resume it."
    : "You can decide now, but it acts on that only after you have resumed it.";
  return html`<p class="muted"><a href=${href("seats", handle)}>${nameOf(handle)}</a> is paused. ${effect}</p>`;
}

export function HeldBanner({ handle }) {
  const seat = useSeats().get(handle);
  if (seat?.state === "retry") return html`<${Failing} handle=${handle} />`;
  if (!seat?.held) return null;
  return html`<div class="banner warn request" role="status">
    ${seat.state === "paused"
      ? html`<${Paused} handle=${handle} />`
      : html`<b>${causeOf(seat.state)}, so messages wait</b>`}
    <${Hold} seat=${seat} />
  </div>`;
}
