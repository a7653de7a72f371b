// Why an agent takes no messages now, and the buttons that help.

import { useGet } from "../../api.js";
import { html } from "../../lib.js";
import { nameOf } from "../../roster.js";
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

export function HeldBanner({ handle }) {
  const seat = useSeats().get(handle);
  if (!seat?.held) return null;
  return html`<div class="banner warn request" role="status">
    ${seat.state === "paused"
      ? html`<${Paused} handle=${handle} />`
      : html`<b>${causeOf(seat.state)}, so messages wait</b>`}
    <${Hold} seat=${seat} />
  </div>`;
}
