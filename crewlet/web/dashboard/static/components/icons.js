// Icons and avatars. Both are decoration: the text beside them says the same.

import { html } from "../lib.js";
import { nameOf, roster } from "../roster.js";
import { href } from "../router.js";
import PATHS from "../vendor/lucide.js";

const HUES = 8;

/** `name` is a key of vendor/lucide.js. `tone` is good, info, warn, bad or absent. */
export function Icon({ name, tone = "" }) {
  return html`<svg class="icon ${tone}" viewBox="0 0 24 24" aria-hidden="true">
    <path d=${PATHS[name]} />
  </svg>`;
}

export function IconButton({ icon, label, ...rest }) {
  return html`<button type="button" class="ghost square" aria-label=${label} title=${label}
    ...${rest}><${Icon} name=${icon} /></button>`;
}

/** `name` is a handle; none draws an empty ring. People are round and agents square.
 *  `size` is "sm", "lg" or absent. */
export function Avatar({ name, size = "" }) {
  const kind = roster.use().get(name)?.kind === "agent" ? "agent" : "";
  if (!name) return html`<span class="avatar none ${size}" aria-hidden="true" />`;
  const hue = [...name].reduce((sum, letter) => (sum * 31 + letter.codePointAt(0)) % 9973, 0);
  return html`<span class="avatar hue-${hue % HUES} ${kind} ${size}" aria-hidden="true"
    data-letter=${[...nameOf(name)][0]} />`;
}

/** The name of a seat, or of any other author. */
export function Name({ handle }) {
  roster.use();
  return html`<bdi>${nameOf(handle)}</bdi>`;
}

/** An avatar and a name. A seat links to its page, unless it is `plain`. */
export function Person({ handle, plain = false }) {
  const links = roster.use().has(handle) && !plain;
  return html`<${links ? "a" : "span"} class="person" href=${links ? href("seats", handle) : null}>
    <${Avatar} name=${handle} size="sm" /><bdi class="cut">${nameOf(handle)}</bdi>
  <//>`;
}
