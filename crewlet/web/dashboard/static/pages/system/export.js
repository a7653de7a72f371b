// Saves the rows of an event search as JSON lines or CSV.

import { get } from "../../api.js";
import { notify } from "../../components.js";
import { saveFile } from "../../files.js";
import { counted, number } from "../../format.js";
import { html, useState } from "../../lib.js";

const MOST = 10_000;
const PAGE = 500;
const COLUMNS = `at id type category seat source actor trace_id span_id parent_span_id turn_id
  conversation node failed summary`.split(/\s+/);

// A spreadsheet runs a cell that starts with one of these signs, also if it is quoted. One that
// splits at semicolons or tabs also starts a cell after those and after a line break.
const FORMULA = /(?<=^|[;\t\r\n])(?=[\s"\p{Cc}\p{Cf}]*[=+\-@＝＋－＠])/gu;

function cell(value) {
  return `"${String(value ?? "").replace(FORMULA, "'").replaceAll('"', '""')}"`;
}

export function csv(rows) {
  const lines = rows.map((row) => COLUMNS.map((name) => cell(row[name])).join(","));
  // Without the byte order mark, Excel does not read the file as UTF-8.
  return `\ufeff${[COLUMNS.join(","), ...lines].join("\r\n")}\r\n`;
}

function jsonLines(rows) {
  return rows.map((row) => `${JSON.stringify(row)}\n`).join("");
}

const FORMATS = [
  { label: "JSON lines", ending: "jsonl", type: "application/x-ndjson", write: jsonLines },
  { label: "CSV", ending: "csv", type: "text/csv", write: csv },
];

async function search(filter, onProgress) {
  const rows = [];
  let cursor = "";
  let complete = true;
  do {
    const limit = Math.min(PAGE, MOST - rows.length);
    const page = await get("/events", { ...filter, limit, cursor });
    rows.push(...page.rows);
    cursor = page.cursor;
    complete &&= page.coverage.complete;
    onProgress(rows.length);
  } while (cursor && rows.length < MOST);
  return { rows, cut: Boolean(cursor), complete };
}

export function Export({ filter }) {
  const [read, setRead] = useState(null);
  async function run(format) {
    if (read !== null) return;
    setRead(0);
    try {
      const { rows, cut, complete } = await search(filter, setRead);
      const name = `crewlet-events${cut || !complete ? "-partial" : ""}.${format.ending}`;
      saveFile(name, format.type, format.write(rows));
      const notes = [
        `Exported ${counted(rows.length, "event")}.`,
        cut && "Older events match too; choose a shorter period to export them.",
        !complete && "Part of the record could not be read, so events may be missing.",
      ];
      notify(notes.filter(Boolean).join(" "), cut || !complete ? "warn" : "good");
    } catch (error) {
      notify(`Nothing was exported. ${error.message}`, "bad");
    }
    setRead(null);
  }
  const button = (format) =>
    html`<button
      type="button"
      aria-label="Export as ${format.label}"
      aria-busy=${read !== null}
      onClick=${() => run(format)}
    >
      ${format.label}
    </button>`;
  return html`<span class="muted">${read === null ? "Export" : `${number(read)} read…`}</span>
    ${FORMATS.map(button)}`;
}
