// What a conversation is about, in words and with a link.

import { html } from "../../lib.js";
import { href } from "../../router.js";
import { useTitle } from "../../titles.js";

const NAMES = new Map([["pages", "A page"], ["a2a", "A colleague's question"], ["event", "A message"]]);

/** Split a conversation's key, such as `tracker:ENG-7`, into its kind and its name. */
export function placeOf(conversation) {
  const [, kind = "", name = ""] = /^([^:]*):(.*)$/s.exec(conversation ?? "") ?? [];
  return { kind, name, item: kind === "tracker" ? name : null };
}

/** What stands for a row of /conversations that is a chat. */
export const chatTitle = ({ title, erased }) => (erased ? "An erased chat" : title || "A chat");

/** The name of any conversation but an item's. */
export function conversationName(row) {
  const { kind, name } = placeOf(row.key);
  if (kind === "chat") return chatTitle(row);
  return NAMES.get(kind) ?? `${name} on ${kind}`;
}

/** Renders `otherwise` for a message that belongs to no conversation. */
export function Subject({ conversation, seat, otherwise = null }) {
  const { kind, name, item } = placeOf(conversation);
  const title = useTitle(item);
  const link = (to, text) => html`<a class="subject" href=${to}>${text}</a>`;
  if (item) {
    return link(href("work", item), html`<span class="key">${item}</span> <bdi>${title}</bdi>`);
  }
  if (kind === "chat") return link(href("chat", { seat, name }), "A chat");
  if (!kind || kind === "event") return otherwise;
  const to = kind === "pages" ? href("pages", name) : href("conversations", conversation);
  return link(to, html`<bdi>${conversationName({ key: conversation })}</bdi>`);
}
