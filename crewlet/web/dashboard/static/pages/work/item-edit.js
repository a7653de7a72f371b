// Changes of an item, each against the version that the person has seen.

import { get } from "../../api.js";
import { notify } from "../../components.js";
import { hasMerges, readLatest } from "../../domains.js";
import { same } from "../../merge.js";
import { nameOf } from "../../roster.js";
import { isOutdated, write } from "../../writes.js";
import { isUnmerged, itemPath } from "./work.js";

const TRIES = 5;

const latest = (item) => readLatest(itemPath(item.key), { comments: 1 });
const valueOf = (item, name) => item[name]?.key ?? item[name] ?? null;

/** The keys of the item's parts, at any depth, that have work which is not merged. */
export async function unmergedParts({ key }) {
  if (!hasMerges.get()) return [];
  const [{ unmerged }] = (await get(`${itemPath(key)}/diff`, { files: "false" })).rows;
  return unmerged.filter((part) => part !== key);
}

/** Says what is not merged of an item that is done, or returns the empty text. */
async function leftOf(item) {
  const { key, state } = await latest(item);
  if (state !== "done") return "";
  const left = (await get(`${itemPath(key)}/branches`)).rows.find(isUnmerged);
  if (left && !left.approved) return `${key} is done, but not merged. Its work stays on \`${left.branch}\`.`;
  const parts = await unmergedParts(item);
  return parts.length ? `${key} is done, but the work of ${parts.join(", ")} is not merged.` : "";
}

/** Closing an item merges nothing, and its card cannot show that. Its page says it too. */
async function warnIfUnmerged(item) {
  const read = () => leftOf(item).catch(() => "");
  const text = await read();
  if (text) notify(text, "bad", async () => (await read()) === text);
}

/** Set one field, and make the changes `more`. It throws if that field has been changed since
 *  `item` was read. */
export async function setField(item, name, value, more = {}) {
  const written = await replaceField(item, name, value, more);
  if (name === "state" && value === "done") warnIfUnmerged(item);
  return written;
}

async function replaceField(item, name, value, more) {
  let now = item;
  for (let tries = 1; ; tries++) {
    try {
      return await write("PATCH", itemPath(item.key), { ...more, [name]: value }, now.version);
    } catch (error) {
      if (!isOutdated(error) || tries === TRIES) throw error;
    }
    now = await latest(item);
    if (![valueOf(item, name), value].some((one) => same(one, valueOf(now, name)))) {
      const who = nameOf(now.changed_by);
      throw new Error(`${who} has changed the ${name} meanwhile. Choose again to replace that.`);
    }
  }
}

/** Add to a list or remove from it. That undoes no other change, so it needs no version. */
export function editList(item, name, how, value) {
  return write("PATCH", itemPath(item.key), { [name]: { [how]: [value] } });
}

/** The properties of a `Form` that edits `what` of an item. `valuesOf(item)` returns the form's
 *  values, and `fieldsOf(values)` the change. With a `warning`, any later change stops the form. */
export function itemForm(item, what, { valuesOf, fieldsOf, warning = "" }) {
  const stateOf = (one) => ({ values: valuesOf(one), version: one.version, by: one.changed_by });
  return {
    draft: `${what} ${item.id}`,
    initial: valuesOf(item),
    version: item.version,
    reread: async () => ({ ...stateOf(await latest(item)), warning }),
    run: (values, form) => form.write("PATCH", itemPath(item.key), fieldsOf(values), form.version),
  };
}
