// Numbers, durations and money as text. An unknown value is a dash.

const UNKNOWN = "–";
const NUMBER = new Intl.NumberFormat("en-US", { maximumFractionDigits: 1 });

export function number(value) {
  return value == null ? UNKNOWN : NUMBER.format(value);
}

/** A count for a badge. */
export function capped(count) {
  return count > 99 ? "99+" : String(count);
}

export function counted(count, one, many = `${one}s`) {
  return `${number(count)} ${count === 1 ? one : many}`;
}

export function duration(seconds) {
  if (seconds == null || Number.isNaN(seconds)) return UNKNOWN;
  if (seconds < 1) return `${Math.round(seconds * 1000)} ms`;
  if (seconds < 10) return `${NUMBER.format(seconds)} s`;
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172800) return `${Math.round(seconds / 3600)} h`;
  return `${Math.round(seconds / 86400)} days`;
}

/** `isGuess` says that the sum includes a model whose price is a guess. */
export function money(usd, isGuess = false) {
  if (usd == null) return UNKNOWN;
  const digits = usd > 0 && usd < 0.01 ? 4 : 2;
  const options = { minimumFractionDigits: 2, maximumFractionDigits: digits };
  return `$${Number(usd).toLocaleString("en-US", options)}${isGuess ? " (a guess)" : ""}`;
}

export function bytes(count) {
  if (count == null) return UNKNOWN;
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, count)) / 10));
  return `${NUMBER.format(count / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}
