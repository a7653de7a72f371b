// Files an exchange of a chat as an item.

import { get } from "../../api.js";
import { notifyFailure } from "../../components.js";
import { fileItem, useMayFile } from "../../frame/overlays.js";
import { html } from "../../lib.js";
import { nameOf } from "../../roster.js";

const MAX_EVENTS = 500;
const TITLE_CHARS = 120;

/** One line, or paragraphs of one line each, without a character to which Markdown gives a meaning. */
const PLAIN = /^(?![\d+-])[\p{L}\p{N}][\p{L}\p{M}\p{N} .,:;?!'’"“”()/%$€+-]*$/u;

/** A copy of an outsider's or a program's words must not count as the person's own. A turn that a
 *  colleague's reply has begun may continue any message of the chat. */
async function originOf(conversation, exchanges) {
  const found = exchanges.length
    ? await Promise.all(exchanges.map((one) => get(`/events/${encodeURIComponent(one.event_id)}`)))
    : (await get("/events/details", { conversation, type: "task_assigned", limit: MAX_EVENTS })).rows;
  const marks = ["outsider", "by_machine"].filter((mark) => found.some(({ event }) => event?.[mark]));
  return Object.fromEntries(marks.map((mark) => [mark, true]));
}

/** Markdown that shows the text as it was typed. An agent reads the source, so nothing is escaped:
 *  a text that Markdown could change goes into a block of code. */
export function asTyped(text) {
  if (text.split("\n\n").every((paragraph) => PLAIN.test(paragraph))) return text;
  const longest = (text.match(/`+/g) ?? []).reduce((most, run) => Math.max(most, run.length), 2);
  const fence = "`".repeat(longest + 1);
  return `${fence}\n${text}\n${fence}`;
}

/** The item's title is the first line that was asked, and its description has both texts.
 *  `source` is the id of what it copies. */
export function MakeItem({ chat: { handle, conversation }, source, exchanges, answer }) {
  if (!useMayFile()) return null;
  function open(origin) {
    const asked = exchanges.map(({ text }) => text).join("\n\n").trim();
    const title = (asked || answer).trim().split("\n")[0].slice(0, TITLE_CHARS);
    const quoted = answer && `${nameOf(handle)} answered in a chat:\n\n${answer.replace(/^/gm, "> ")}`;
    // An erasure of the chat lists the item by this name.
    const from = `From the chat \`${handle}/${conversation.replace(/^chat:/, "")}\`.`;
    const body = [asked && asked !== title && asTyped(asked), quoted, from].filter(Boolean).join("\n\n");
    fileItem({ title, body, assignee: handle, source, origin });
  }
  const file = () => originOf(conversation, exchanges).then(open, notifyFailure);
  return html`<button type="button" class="link" onClick=${file}>Make this an item</button>`;
}
