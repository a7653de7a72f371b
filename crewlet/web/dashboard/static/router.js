// Hash routes: `#/seats/dev?tab=mail`. Filters live in the query, so a link restores them.

import { store } from "./lib.js";
import { recall } from "./visits.js";

export function decoded(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

function parse() {
  const [, path, search] = /^#?([^?]*)\??(.*)$/s.exec(location.hash);
  const segments = path.split("/").filter(Boolean).map(decoded);
  // The position is read now, because it changes as soon as the old page's rows are gone.
  const scroll = recall("scroll");
  return { segments, query: Object.fromEntries(new URLSearchParams(search)), scroll };
}

export const route = store(parse());
addEventListener("hashchange", () => route.set(parse()));

/** Return `?a=1`, without the values that are empty or false. */
export function queryString(query) {
  const isSet = ([, value]) => value != null && value !== "" && value !== false;
  const pairs = Object.entries(query ?? {}).filter(isSet);
  return pairs.length ? `?${new URLSearchParams(pairs)}` : "";
}

/** Build a link: `href("seats", handle, {tab: "mail"})`. Each segment is escaped. */
export function href(...parts) {
  const query = typeof parts.at(-1) === "object" ? parts.pop() : {};
  return `#/${parts.map(encodeURIComponent).join("/")}${queryString(query)}`;
}

export function navigate(link, { replace = false } = {}) {
  history[replace ? "replaceState" : "pushState"](null, "", link);
  route.set(parse());
}

/** Change some filters of the current page, without a new entry in the browser's history. */
export function setQuery(changes) {
  const { segments, query } = route.get();
  navigate(href(...segments, { ...query, ...changes }), { replace: true });
}

/** Return the values of a pattern's `:names`, or null if the segments do not match. */
export function match(pattern, segments) {
  const parts = pattern.split("/").filter(Boolean);
  if (parts.length !== segments.length) return null;
  const params = {};
  for (const [index, part] of parts.entries()) {
    if (part.startsWith(":")) params[part.slice(1)] = segments[index];
    else if (part !== segments[index]) return null;
  }
  return params;
}
