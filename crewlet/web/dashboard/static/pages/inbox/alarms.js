// What is wrong now, and the way out of each.

import { useGet, useOperator } from "../../api.js";
import { Advice, Empty, Icon, Loaded, Page, Person, Remedies, Rows, Time } from "../../components.js";
import { isFleet } from "../../domains.js";
import { number } from "../../format.js";
import { html } from "../../lib.js";
import { coverage } from "../../live.js";
import { href } from "../../router.js";
import { capital, word } from "../../words.js";
import { Sentence } from "../work/sentence.js";

export function Alarm({ alarm: { code, since, seat, node, count, text, fix, remedies } }) {
  const [isOperator, hasOthers] = [useOperator(), isFleet.use()];
  const where = seat
    ? html`<${Person} handle=${seat} />`
    : hasOthers && html`<a class="subject" href="#/fleet">${node || "The fleet"}</a>`;
  return html`<li class="row tall">
    <${Icon} name="triangle-alert" tone="bad" />
    <div class="request">
      <p class="entry-head">
        <span><b>${capital(word("alarm", code))}</b>${where && [" · ", where]}</span>
        <${Time} at=${since} ago />
      </p>
      <p><${Sentence} text=${capital(text.replace("dead letter", "failed message"))} /></p>
      <${Advice} class="muted" text=${fix} remedies=${remedies} />
      <${Remedies} of=${remedies}>
        ${code === "dead_letters" && count > 1 && isOperator &&
        html`<a class="button" href=${href("dead-letters", { retry: "all" })}>Retry all ${number(count)}</a>`}
      <//>
    </div>
  </li>`;
}

export default function Alarms() {
  const about = "An alarm ends by itself when its cause is gone.";
  const none = html`<${Empty} icon="circle-check" title="No alarms">
    Nothing reports a problem.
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
