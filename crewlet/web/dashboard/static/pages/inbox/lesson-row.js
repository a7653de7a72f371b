// A proposed lesson in the inbox.

import { Person, Time } from "../../components.js";
import { html } from "../../lib.js";
import { href } from "../../router.js";
import { Decide } from "../team/lessons.js";

export const title = "Lessons to review";
export const icon = "graduation-cap";

export default function Row({ row }) {
  const isSkill = row.id.startsWith(`${row.handle}/skill:`);
  return html`<li class="row" data-subject="lesson ${row.id}" data-version=${row.version}>
    <div class="grow lesson">
      <span dir="auto">${row.text}</span>
      <span class="muted small">
        <${Person} handle=${row.handle} /> · <${Time} at=${row.since} ago /> · ${" "}
        <a href=${href("learning")}>${isSkill ? "read the draft" : "why"}</a>
      </span>
    </div>
    ${!isSkill && html`<${Decide} ...${row} />`}
  </li>`;
}
