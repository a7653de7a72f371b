// What is wrong now, and the way out of each.

import { useGet } from "../../api.js";
import { Empty, Icon, Loaded, Page, Person, Prose, Remedies, Rows, Time } from "../../components.js";
import { html } from "../../lib.js";
import { coverage } from "../../live.js";
import { capital, word } from "../../words.js";

export function Alarm({ alarm: { code, since, seat, node, text, fix, remedies } }) {
  const where = seat
    ? html`<${Person} handle=${seat} />`
    : html`<a class="subject" href="#/fleet">${node || "The fleet"}</a>`;
  return html`<li class="row tall">
    <${Icon} name="triangle-alert" tone="bad" />
    <div class="request">
      <p class="entry-head">
        <span><b title=${code}>${capital(word("alarm", code))}</b> · ${where}</span>
        <${Time} at=${since} ago />
      </p>
      <p><${Prose} text=${text} /></p>
      <p class="muted">Way out: <${Prose} text=${fix} /></p>
      <${Remedies} of=${remedies} />
    </div>
  </li>`;
}

export default function Alarms() {
  const about = "An alarm ends by itself when its cause is gone.";
  const none = html`<${Empty} icon="circle-check" title="No alarms">
    The nodes that answered report no problem.
  <//>`;
  const row = (alarm) => html`<${Alarm} key="${alarm.code} ${alarm.node}" alarm=${alarm} />`;
  return html`<div class="column-page">
    <${Page} title="Alarms" about=${about} coverage=${coverage.use()}>
      <${Loaded} of=${useGet("/alarms", null, { every: 5 })}>
        ${({ rows }) => (rows.length ? html`<${Rows} label="Alarms">${rows.map(row)}<//>` : none)}
      <//>
    <//>
  </div>`;
}
