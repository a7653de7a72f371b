// The client of the read API: the session and reads.

import { store, useEffect, useMemo, useState } from "./lib.js";
import { queryString } from "./router.js";

const TIMEOUT_MS = 30_000;
const RETRY_MS = 3_000;
const BUSY_TRIES = 3;

/** `state` is "unknown", "in", "out" or "unreachable". With "in" come `name`, `role`, the `login`
 *  of a person, and as `person` the handle of their seat. */
export const session = store({ state: "unknown" });

/** Counts acts and reconnects. Every `useGet` reads again when it changes. */
export const epoch = store(0);

export function refresh() {
  epoch.set(epoch.get() + 1);
}

export class ApiError extends Error {
  constructor(status, code, message, details = {}) {
    super(message);
    this.status = status;
    this.code = code;
    this.details = details;
  }
}

export async function request(method, path, body, headers = {}) {
  const options = { method, headers, signal: AbortSignal.timeout(TIMEOUT_MS) };
  if (body instanceof FormData) {
    Object.assign(options, { body, signal: null }); // the node limits the time of an upload
  } else if (body !== undefined) {
    options.headers = { ...headers, "Content-Type": "application/json" };
    options.body = JSON.stringify(body);
  }
  let response, text;
  try {
    response = await fetch(`.${path}`, options);
    text = await response.text();
  } catch {
    throw new ApiError(0, "unreachable", "The node does not answer.");
  }
  let answer = null;
  try {
    answer = JSON.parse(text);
  } catch {
    // An empty answer, or a proxy's error page: the status says enough.
  }
  if (response.ok) return answer;
  if (response.status === 401 && session.get().state === "in") {
    leave("Your session has ended.");
  }
  const message = answer?.message ?? `The node answered with status ${response.status}.`;
  throw new ApiError(response.status, answer?.error ?? "failed", message, answer ?? {});
}

/** Read a path such as "/seats". Escape its variable parts with `encodeURIComponent`. */
export async function get(path, query) {
  for (let attempt = 1; ; attempt++) {
    try {
      return await request("GET", path + queryString(query));
    } catch (error) {
      if (error.status !== 429 || attempt === BUSY_TRIES) throw error;
      await new Promise((resolve) => setTimeout(resolve, 500 * attempt));
    }
  }
}

/** Read `path` (null: nothing), and again each `every` seconds while the tab is visible.
 *  A failed refresh keeps the data that it would have replaced. */
export function useGet(path, query, { every = 0 } = {}) {
  return useLoad(path && path + queryString(query), get, { every });
}

/** Like `useGet`, for any `load(key)`. A new `variant` loads again and keeps the data meanwhile.
 *  With `unseen`, a hidden tab goes on reading. What is `final` is not read again after an act. */
export function useLoad(key, load, { every = 0, variant = null, unseen = false, final = false } = {}) {
  /** @type {State<{ visit?: object, data?: Json, error?: ApiError }>} */
  const [state, setState] = useState({});
  const [reloads, setReloads] = useState(0);
  const current = epoch.use();
  // A key that comes back is read anew: its earlier data may be from before the person's own write.
  const visit = useMemo(() => ({}), [key]);
  useEffect(() => {
    if (!key) return undefined;
    let timer;
    let wanted = true;
    const later = (ms) => {
      timer = setTimeout(() => (document.hidden && !unseen ? later(1000) : read()), ms);
    };
    async function read() {
      const result = await load(key).then(
        (data) => ({ data, error: null }),
        (error) => ({ error }),
      );
      if (!wanted) return;
      setState((old) => ({ data: old.visit === visit ? old.data : undefined, visit, ...result }));
      if (every) later(every * 1000);
      else if (result.error?.status === 0) later(RETRY_MS);
    }
    read();
    return () => {
      wanted = false;
      clearTimeout(timer);
    };
  }, [visit, every, variant, reloads, final || current]);
  const { data, error } = state.visit === visit ? state : {};
  const loading = Boolean(key) && state.visit !== visit;
  return { data, error, loading, reload: () => setReloads((count) => count + 1) };
}

export function useOperator() {
  return session.use().role !== "viewer";
}

/** Trade the link's code for a session, if there is one, and find out who is logged in. */
export async function logIn(code) {
  let why = "";
  try {
    if (code) {
      await request("POST", "/session", { code }).catch((error) => {
        if (error.status === 0) throw error;
        const spent = error.status === 400 || error.status === 401;
        why = spent ? "This link has expired or was already used." : error.message;
      });
    }
    const { name, role, person: login, seat: person } = await get("/session");
    session.set({ state: "in", name: login ?? name, role, login, person });
  } catch (error) {
    if (error.status === 401) {
      session.set({ state: "out", why, signIn: error.details.sign_in });
    } else if (error.code === "unknown_person") {
      session.set({ state: "out", why: error.message });
    } else {
      session.set({ state: "unreachable", why: error.message });
      setTimeout(() => logIn(code), RETRY_MS);
    }
  }
}

export async function logOut() {
  await request("DELETE", "/session");
  leave("You have logged out.");
}

/** The refusal of /session says where to sign in again. */
async function leave(why) {
  session.set({ state: "out", why });
  const signIn = await get("/session").then(() => null, (error) => error.details.sign_in);
  if (signIn && session.get().state === "out") session.set({ state: "out", why, signIn });
}
