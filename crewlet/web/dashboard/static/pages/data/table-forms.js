// Makes and deletes a shared table, adds columns to one, and imports and exports its rows.

import { request, useGet, useOperator } from "../../api.js";
import { CheckField, Confirm, Failure, FileField, Icon, IconButton, Prose } from "../../components.js";
import { SelectField, Table, TextField, notify, notifyFailure, useForm, useShown } from "../../components.js";
import { read, readLatest } from "../../domains.js";
import { base64Of, saveFile } from "../../files.js";
import { counted } from "../../format.js";
import { html, useState } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { href, navigate } from "../../router.js";
import { Fold } from "../inbox/requests.js";

const MAX_MIB = 4;
const KINDS = [
  ["text", "Text"],
  ["integer", "Whole number"],
  ["number", "Number"],
  ["boolean", "Yes or no"],
  ["date", "Date"],
];
const DECIMALS = [["", "As the file shows"], [".", "1.5"], [",", "1,5"]];
const DATES = [["", "As the file shows"], ["dmy", "Day first"], ["mdy", "Month first"]];
const DELIMITERS = [["", "As the file shows"], [",", "Comma"], [";", "Semicolon"], ["\t", "Tab"], "|"];

/** The node's advice names these options of the command, and the form has a field for each. */
const OPTIONS = {
  "--key": "Column with the ids",
  "--no-key": "Give every row a new id",
  "--delimiter": "Between cells",
  "--header-line": "Line of the header",
  "--decimal": "Decimal mark",
  "--dates": "Dates",
  "--encoding": "Encoding",
};
const INTO_EXISTING = [
  ["replace", "Replace the rows that have the file's ids"],
  ["append", "Append all rows under new ids"],
];
const NEW_COLUMN = { name: "", kind: "text" };

const pathOf = (store) => `/data/${encodeURIComponent(store.trim())}`;

/** Show an error of the node beside this field. */
const about = (field) => (error) => {
  if (error.status) error.details.field = field;
  throw error;
};

/** Turns "give --dates dmy or --dates mdy" into 'give the option "Dates"'. */
function withLabels(text) {
  return text
    .replace(/(--[a-z]+) \S+ or \1 \S+/g, "$1")
    .replace(/--key .+(?= takes ids)/, "--key")
    .replaceAll("`--encoding ", "`")
    .replace(/--[a-z-]+/g, (flag) => (flag in OPTIONS ? `the option "${OPTIONS[flag]}"` : flag));
}

function TableName() {
  return html`<${TextField} label="Name of the table" name="store" required maxlength="64"
    pattern="[A-Za-z0-9][A-Za-z0-9_\\-]*" hint="Letters, digits, - and _, such as leads." />`;
}

/** The field `columns` is the whole list. */
function Columns() {
  const { values: { columns }, set } = useForm();
  function row(column, at) {
    const typed = (key) => (event) =>
      set("columns", columns.with(at, { ...column, [key]: event.target.value }));
    return html`<div class="column-row">
      <${TextField} label="Column ${at + 1}" name="columns[${at}]" required maxlength="100"
        value=${column.name} onInput=${typed("name")} />
      <select aria-label="Type of column ${at + 1}" value=${column.kind} onChange=${typed("kind")}>
        ${KINDS.map(([kind, text]) => html`<option value=${kind}>${text}</option>`)}
      </select>
      <${IconButton} icon="trash" label="Remove column ${at + 1}" disabled=${columns.length === 1}
        onClick=${() => set("columns", columns.toSpliced(at, 1))} />
    </div>`;
  }
  return html`${columns.map(row)}
    <button type="button" class="link" onClick=${() => set("columns", [...columns, NEW_COLUMN])}>
      Add a column
    </button>`;
}

function ColumnsForm({ store, onClose }) {
  async function run(values, { write }) {
    const columns = Object.fromEntries(values.columns.map(({ name, kind }) => [name.trim(), kind]));
    if (Object.keys(columns).length < values.columns.length) {
      throw new Error("Two columns have the same name.");
    }
    if (store) {
      await readLatest(pathOf(store), { limit: 1 }); // the write would make a deleted table anew
      return write("POST", pathOf(store), { columns });
    }
    const beside = (error) => about(error.status === 412 ? "store" : null)(error);
    return write("POST", pathOf(values.store), { columns }, 0).catch(beside);
  }
  return html`<${Confirm} title=${store ? `New columns of ${store}` : "New table"} run=${run}
    label=${store ? "Add" : "Create"} initial=${{ columns: [NEW_COLUMN] }} onClose=${onClose}
    onDone=${(made) => store || navigate(href("data", made.store))}>
    ${!store && html`<${TableName} />`}<${Columns} />
  <//>`;
}

function FirstRows({ imported, columns, notes, overwritten, first_rows: rows }) {
  const column = ([name, kind]) =>
    ({ title: `${name} (${kind})`, cell: ({ values }) => String(values[name] ?? "") });
  const id = { title: "Id", cell: (row) => row.id || "new" };
  return html`<p>The file has ${counted(imported, "row")}.</p>
    ${overwritten > 0 &&
    html`<p class="banner warn">This overwrites ${counted(overwritten, "row")} of the table.</p>`}
    ${notes.map((text) => html`<p class="banner"><${Prose} text=${withLabels(text)} /></p>`)}
    <${Table} label="The first rows" columns=${[id, ...Object.entries(columns).map(column)]}
      rows=${rows} />`;
}

function importLabel(preview) {
  if (!preview) return "Preview";
  return preview.overwritten ? "Overwrite and import" : "Import";
}

/** Asks what to do if the typed name is that of a table. */
function ExistingTable() {
  const { values, draft } = useForm();
  const stores = useGet("/data").data?.stores ?? [];
  const exists = stores.some(({ store }) => store === values.store?.trim().toLowerCase());
  return (values.existing || (exists && !draft.sent)) &&
    html`<${SelectField} label="This table exists" name="existing" replaces
      options=${[["", "Choose, or type another name"], ...INTO_EXISTING]} />`;
}

function ImportForm({ store, onClose }) {
  const [file, setFile] = useState(null);
  async function argsOf({ key, no_key: noKey, existing, header, delimiter, decimal, dates, encoding }) {
    if (!file || file.size > MAX_MIB * 2 ** 20) {
      const why = `Choose a file of up to ${MAX_MIB} MiB. \`crewlet data import\` takes larger ones.`;
      throw Object.assign(new Error(why), { details: { field: "file" } });
    }
    const mode = { is_new: !store && !existing, no_key: noKey || existing === "append" };
    const reading = { key, header_line: Number(header), delimiter, decimal, dates, encoding };
    const given = Object.entries({ ...mode, ...reading });
    return { base64: await base64Of(file), ...Object.fromEntries(given.filter(([, one]) => one)) };
  }
  const path = (values) => `${pathOf(store ?? values.store)}/import`;
  function beside(error) {
    error.message = withLabels(error.message);
    about(error.status === 412 ? "store" : "file")(error);
  }
  async function preview(values, { isRepeat }) {
    // The first attempt of a repeat may have made the table.
    const args = { ...(await argsOf(values)), ...(isRepeat && { is_new: false }) };
    return request("POST", path(values), { ...args, dry_run: true }).catch(beside);
  }
  const run = async (values, { write, preview: shown }) =>
    write("POST", path(values), await argsOf(values), shown.version);
  function done({ store: name, imported }) {
    notify(`Imported ${counted(imported, "row")}`);
    navigate(href("data", name));
  }
  return html`<${Confirm} title=${store ? `Import into ${store}` : "Import a table"} run=${run}
    label=${({ draft }) => importLabel(draft.preview)} preview=${preview}
    Preview=${FirstRows} onDone=${done} onClose=${onClose}>
    ${store
      ? html`<${SelectField} label="Rows" name="existing" options=${INTO_EXISTING} replaces />`
      : html`<${TableName} /><${ExistingTable} />`}
    <${FileField} label="File" name="file" hint="CSV or JSON lines, of up to ${MAX_MIB} MiB."
      onFiles=${([one]) => setFile(one)} />
    <${Fold} class="details" head="Options">
      <${TextField} label=${OPTIONS["--key"]} name="key" placeholder="id" />
      <${CheckField} label=${OPTIONS["--no-key"]} name="no_key" />
      <${SelectField} label=${OPTIONS["--delimiter"]} name="delimiter" options=${DELIMITERS} />
      <${TextField} label=${OPTIONS["--header-line"]} name="header" type="number" min="1" />
      <${SelectField} label=${OPTIONS["--decimal"]} name="decimal" options=${DECIMALS} />
      <${SelectField} label=${OPTIONS["--dates"]} name="dates" options=${DATES} />
      <${TextField} label=${OPTIONS["--encoding"]} name="encoding" placeholder="utf-8" />
    <//>
  <//>`;
}

/** The deletion takes no version, so the form reads the table just before it. */
function DropForm({ store, onClose }) {
  const shown = useShown(store, () => readLatest(pathOf(store), { limit: 1 }), ({ version }) => version);
  async function run(_values, form) {
    await shown.check(form, ({ by }) => `Not deleted: ${nameOf(by)} has changed the table meanwhile. Delete it all the same?`);
    return form.write("DELETE", pathOf(store));
  }
  return html`<${Confirm} title="Delete the table ${store}?" label="Delete" danger disabled=${!shown.data}
    run=${run} onDone=${() => navigate(href("data"))} onClose=${onClose}>
    <${Failure} error=${shown.error} retry=${shown.reload} />
    <p>All its rows${shown.data && ` (${shown.data.row_count})`} are deleted. This cannot be undone.</p>
  <//>`;
}

/** The buttons of the table `store`, or else of the list of tables. */
export function TableButtons({ store = null }) {
  const [open, setOpen] = useState(null);
  if (!useOperator()) return null;
  return html`${store &&
    html`<${IconButton} icon="trash" label="Delete the table" onClick=${() => setOpen({ View: DropForm })} />`}
    <button type="button" onClick=${() => setOpen({ View: ImportForm })}>
      <${Icon} name="upload" />Import
    </button>
    <button type="button" class=${store ? "" : "primary"} onClick=${() => setOpen({ View: ColumnsForm })}>
      <${Icon} name="plus" />${store ? "Add columns" : "New table"}
    </button>
    ${open && html`<${open.View} store=${store} onClose=${() => setOpen(null)} />`}`;
}

/** It saves the rows that match `filter`, in its order. */
export function ExportButton({ store, filter }) {
  async function save() {
    const { csv, row_count: count } = await read(`${pathOf(store)}/export`, filter);
    // Without the byte order mark, Excel does not read the file as UTF-8.
    saveFile(`${store}.csv`, "text/csv", `\ufeff${csv}`);
    notify(`Exported ${counted(count, "row")}`);
  }
  return html`<button type="button" onClick=${() => save().catch(notifyFailure)}>
    <${Icon} name="download" />Export
  </button>`;
}
