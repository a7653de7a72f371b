// Every write of the dashboard. It has an operation id, so that a repeat takes effect once.

import { ApiError, refresh, request } from "./api.js";
import { noteSuccess, notify, notifyEffect } from "./components/notices.js";
import { noteWrite } from "./domains.js";

const PREFIX = "crewlet.click ";
const UNCONFIRMED_MS = 600_000;
const CONFIRMED_MS = 1000;
const SPENT = ["abandoned", "overtaken", "superseded", "op_reused"];

/** A UUID of version 7. */
export function newOpId() {
  const bytes = crypto.getRandomValues(new Uint8Array(10));
  bytes[0] = 0x70 | (bytes[0] & 0x0f);
  bytes[2] = 0x80 | (bytes[2] & 0x3f);
  const random = [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  const digits = Date.now().toString(16).padStart(12, "0") + random;
  return digits.replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}

/** Whether the write may have taken effect in spite of the error, so its repeat needs its id.
 *  A refusal such as "too many requests" says nothing of an earlier attempt. */
export function isUnsettled({ status, code }) {
  return status !== undefined && ![400, 404, 409, 412].includes(status) && !SPENT.includes(code);
}

/** Whether the node has refused an edit because its revision is no longer the latest. */
export const isOutdated = ({ status, code }) => status === 412 || code === "conflict";

/** The error of an edit that finds out by itself that its revision is no longer the latest. */
export const outdated = () => new ApiError(412, "version_mismatch", "It has changed meanwhile.");

function unconfirmed(why) {
  const advice = "The change may have been made. Send it again unchanged: it takes effect once.";
  return new ApiError(0, "unsettled", `${why} ${advice}`);
}

/** With `files`, the body is sent as a form. */
function encoded({ files, ...fields }) {
  if (!files) return fields;
  const form = new FormData();
  for (const [name, value] of Object.entries(fields)) form.append(name, value ?? "");
  for (const file of files) form.append("files", file, file.name);
  return form;
}

async function send(op, method, path, body, version) {
  const headers = version == null ? {} : { "If-Match": `"${version}"` };
  try {
    const answer = await request(method, path, encoded({ ...body, op_id: op }), headers);
    if (answer.position) noteWrite(path, answer.position);
    if (answer.outcome === "pending") throw unconfirmed("This node has not applied it yet.");
    if (answer.outcome === "unknown") throw unconfirmed("The broker did not confirm it.");
    forgetClicks((click) => click.about === subjectOf(path, body) && click.op !== op);
    noteSuccess();
    if (path.startsWith("/work") && answer.note) notify(answer.note, "bad");
    const effect = answer.merge_effect ?? answer.rows?.[0]?.merge_effect;
    if (effect) notifyEffect(effect);
    return answer;
  } catch (error) {
    const isLost = error.code === "unreachable" || (error.code === "failed" && error.status >= 500);
    throw isLost ? unconfirmed(error.message) : error;
  } finally {
    refresh();
  }
}

/** `write(method, path, body, version)` throws unless the write took effect. `act(verb, args)`
 *  runs a verb such as "seat.pause", and returns its rows. */
function writer(write) {
  return { write, act: async (verb, args) => (await write("POST", `/acts/${verb}`, args)).rows };
}

/** The writes of one attempt of a form. They are numbered, and a repeat makes the same ones. */
export function writerOf(op) {
  let step = 0;
  return writer((method, path, body, version) => send(`${op}.${step++}`, method, path, body, version));
}

// A button has no draft, so the id of its write is kept under the write's own text.
const clicks = new Map();

function clickOf(key) {
  const click = JSON.parse(localStorage.getItem(key)) ?? clicks.get(key);
  return click?.until > Date.now() ? click : null;
}

/** After Resume without a reply, and then Pause, the next Resume is a new act. */
function subjectOf(path, { handle = "", id = "", name = "", run_id: run = "", ids = [] } = {}) {
  return path.startsWith("/acts/") ? [handle, id, name, run, ...ids].join(" ") : path;
}

function forgetClicks(isOver) {
  for (const key of [...clicks.keys(), ...Object.keys(localStorage)]) {
    if (!key.startsWith(PREFIX) || (clickOf(key) && !isOver(clickOf(key)))) continue;
    clicks.delete(key);
    localStorage.removeItem(key);
  }
}

function keepClick(key, click, ms) {
  forgetClicks((old) => old.ms !== UNCONFIRMED_MS);
  clicks.set(key, { ...click, ms, until: Date.now() + ms });
  try {
    localStorage.setItem(key, JSON.stringify(clicks.get(key)));
  } catch {
    // The storage is full, so the id lasts until a reload.
  }
}

/** The writes of buttons. The same one has the same id until it is confirmed, and a second more. */
export const { write, act } = writer(async (method, path, body, version) => {
  const named = (_key, value) => (value instanceof File ? [value.name, value.size] : value);
  const key = PREFIX + JSON.stringify([location.pathname, method, path, body, version], named);
  const click = clickOf(key) ?? { op: newOpId(), about: subjectOf(path, body) };
  keepClick(key, click, UNCONFIRMED_MS);
  try {
    const answer = await send(click.op, method, path, body, version);
    keepClick(key, click, CONFIRMED_MS);
    return answer;
  } catch (error) {
    if (!isUnsettled(error)) keepClick(key, click, 0);
    throw error;
  }
});

// The second click of a double click may hit another button, which has just moved under the pointer.
addEventListener("click", (event) => {
  if (event.detail < 2 || !(/** @type {Element} */ (event.target).closest("button"))) return;
  event.preventDefault();
  event.stopPropagation();
}, { capture: true });
