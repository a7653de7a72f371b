// What a conversation is about, in words and with a link.

import { html } from "../../lib.js";
import { href } from "../../router.js";
import { useTitle } from "../../titles.js";

/** Split a conversation's key, such as `tracker:ENG-7`, into its kind and its name. */
export function placeOf(conversation) {
  const [, kind = "", name = ""] = /^([^:]*):(.*)$/s.exec(conversation ?? "") ?? [];
  return { kind, name, item: kind === "tracker" ? name : null };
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
  if (kind === "pages") return link(href("pages", name), "A page");
  if (!kind || kind === "event") return otherwise;
  const text = kind === "a2a" ? "A colleague's question" : html`<bdi>${name}</bdi> on ${kind}`;
  return link(href("conversations", conversation), text);
}
