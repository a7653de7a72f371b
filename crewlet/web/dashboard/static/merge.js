// Merges two edits of a form's values, field by field and line by line. No I/O.

import { diffIndices } from "./vendor/diff3.js";

const MERGED_LINES = 5000; // the time of a diff can grow with the square of its lines

export const same = (a, b) => JSON.stringify(a) === JSON.stringify(b);

/** The edits that turn `base` into `lines`: each replaces the lines from `start` to `end`. */
function editsOf(base, lines, side) {
  const shortest = Math.min(base.length, lines.length);
  let [head, tail] = [0, 0];
  while (head < shortest && base[head] === lines[head]) head++;
  while (head + tail < shortest && base.at(-1 - tail) === lines.at(-1 - tail)) tail++;
  const [old, now] = [base, lines].map((all) => all.slice(head, all.length - tail));
  const whole = { buffer1: [0, old.length], buffer2Content: now };
  const isLong = Math.max(old.length, now.length) > MERGED_LINES;
  return (isLong ? [whole] : diffIndices(old, now)).flatMap(({ buffer1, buffer2Content: put }) => {
    const [start, count] = [head + buffer1[0], buffer1[1]];
    if (count !== put.length) return [{ side, start, end: start + count, put }];
    const each = put.map((line, at) => ({ side, start: start + at, end: start + at + 1, put: [line] }));
    return each.filter((edit) => edit.put[0] !== base[edit.start]);
  });
}

/** Edits belong together if they share a line, or add lines at the same place. */
function groupsOf(edits) {
  const groups = [];
  for (const edit of edits.sort((a, b) => a.start - b.start || a.end - b.end)) {
    const last = groups.at(-1);
    if (last && (edit.start < last.end || edit.end === last.start)) {
      last.edits.push(edit);
      last.end = Math.max(last.end, edit.end);
    } else {
      groups.push({ start: edit.start, end: edit.end, edits: [edit] });
    }
  }
  return groups;
}

/** The group's lines of `base`, after the edits of one side. */
function linesOf(base, { start, end, edits }, side) {
  let at = start;
  const lines = edits.filter((edit) => edit.side === side).flatMap((edit) => {
    const before = base.slice(at, edit.start);
    at = edit.end;
    return [...before, ...edit.put];
  });
  return [...lines, ...base.slice(at, end)];
}

/** Returns parts: `{ok}`, or `{mine, theirs}` where both have changed the same lines.
 *  In a list, what both have added is kept; in a text, it may be the same thing in other words. */
function mergeLines(mine, base, theirs, isList) {
  let at = 0;
  const edits = [...editsOf(base, mine, "mine"), ...editsOf(base, theirs, "theirs")];
  const parts = groupsOf(edits).flatMap((group) => {
    const before = { ok: base.slice(at, group.start) };
    at = group.end;
    const [a, b, old] = ["mine", "theirs", ""].map((side) => linesOf(base, group, side));
    if (same(a, old) || same(a, b)) return [before, { ok: b }];
    if (same(b, old)) return [before, { ok: a }];
    if (isList && !old.length) return [before, { ok: [...new Set([...b, ...a])] }];
    return [before, { mine: a, theirs: b }];
  });
  return [...parts, { ok: base.slice(at) }];
}

const hasLines = (value) => typeof value === "string" && value.includes("\n");

/** A field's `parts`, and `join`, which makes its value of the chosen lines. */
function mergeField(mine, base, theirs) {
  const all = [mine, base, theirs];
  if (Array.isArray(mine)) {
    const [a, o, b] = all.map((list) => (list ?? []).map((one) => JSON.stringify(one)));
    const join = (lines) => lines.map((line) => JSON.parse(line));
    return { parts: mergeLines(a, o, b, true), join, divisible: true };
  }
  if (all.some(hasLines)) {
    const [a, o, b] = all.map((text) => (text ?? "").split("\n"));
    return { parts: mergeLines(a, o, b, false), join: (lines) => lines.join("\n"), divisible: true };
  }
  return { parts: [{ mine: [mine], theirs: [theirs] }], join: (lines) => lines[0], divisible: false };
}

/** `typed` has my values, which began from `base`. Returns the `clashes`, each
 *  `{id, field, mine, theirs, divisible}`, and `values(choices)`. A choice, by the id of its clash,
 *  is "mine", "theirs" or "both". */
export function merge(typed, base, theirs) {
  const both = ([field, mine]) => !same(theirs[field], base[field]) && !same(theirs[field], mine);
  const fields = Object.entries(typed).filter(both).map(([field, mine]) => {
    const { parts, join, divisible } = mergeField(mine, base[field], theirs[field]);
    const named = (part, at) => ({ ...part, id: `${field} ${at}`, field, divisible });
    return { field, join, parts: parts.map(named) };
  });
  function values(choices) {
    const chosen = (part) =>
      part.ok ?? part[choices[part.id]] ?? [...part.theirs, ...part.mine];
    const merged = fields.map(({ field, join, parts }) => [field, join(parts.flatMap(chosen))]);
    return { ...typed, ...Object.fromEntries(merged) };
  }
  return { clashes: fields.flatMap(({ parts }) => parts.filter((part) => !part.ok)), values };
}
