// One shared table: its rows, filtered and ordered, and the form that changes one.

import { useOperator } from "../../api.js";
import { Badge, Card, Confirm, Empty, Filters, Icon, Name, SelectField } from "../../components.js";
import { CheckField, SelectFilter, Table, TextField, TextFilter } from "../../components.js";
import { readLatest, readRows, useReading } from "../../domains.js";
import { counted, number } from "../../format.js";
import { html, useRef, useState } from "../../lib.js";
import { same } from "../../merge.js";
import { nameOf } from "../../roster.js";
import { href } from "../../router.js";
import { useRemembered } from "../../visits.js";
import { DomainPage } from "../parts/served.js";
import { ExportButton, TableButtons } from "./table-forms.js";

const PAGE = 200;
const REFRESH_S = 5;
const ROW_BYTES = 32 * 1024;
const TRUTH = [["", ""], ["true", "Yes"], ["false", "No"]];

const cellOf = (row, name) => (Object.hasOwn(row.values ?? {}, name) ? row.values[name] : "");

function shown(value) {
  if (typeof value === "boolean") return value ? "Yes" : "No";
  return html`<bdi>${String(value)}</bdi>`;
}

// With the prefix, no column has the name of another field of the form.
const fieldOf = (column) => `cell ${column}`;

function valuesOf(columns, row) {
  const text = (name) => String(cellOf(row, name)).replace(/\r\n?/g, "\n");
  return Object.fromEntries(Object.keys(columns).map((name) => [fieldOf(name), text(name)]));
}

function CellField({ name, kind, value }) {
  const own = { label: name, name: fieldOf(name) };
  if (kind === "boolean") return html`<${SelectField} ...${own} options=${TRUTH} />`;
  if (kind === "text") {
    return html`<${TextField} ...${own} rows=${/\n/.test(value) ? 3 : 0} maxbytes=${ROW_BYTES} />`;
  }
  return html`<${TextField} ...${own} type=${kind === "date" ? "date" : "number"}
    step=${kind === "number" ? "any" : null} />`;
}

/** `row` is empty for a new one. `table` is the reading that it is from. */
function RowForm({ table: { store, columns, version }, row, onClose }) {
  const path = `/data/${store}`;
  async function reread(was, typed) {
    const { rows: [now], version: latest } = await readLatest(path, { where: `id="${row.id}"` });
    if (!now) {
      const warning = !typed.delete && "The row was deleted meanwhile. Save again to bring it back.";
      return { values: { ...was, gone: true }, version: latest, warning };
    }
    const values = valuesOf(columns, now);
    const warning = typed.delete && !same(values, was) &&
      "The row has changed meanwhile. Confirm again to delete it all the same.";
    return { values, version: latest, by: now.by, warning };
  }
  function run(form, { write, was, version: seen }) {
    const isWritten = (name) => was.gone || form[fieldOf(name)] !== was[fieldOf(name)];
    const cells = Object.keys(columns).filter(isWritten).map((name) => [name, form[fieldOf(name)]]);
    const values = Object.fromEntries(cells);
    if (!row.id) return write("POST", path, { ops: [{ append: values }] });
    const change = form.delete ? { delete: row.id } : { set: row.id, values };
    return write("POST", path, { ops: form.release ? [{ release: row.id }, change] : [change] }, seen);
  }
  return html`<${Confirm} title=${row.id ? `Row ${row.id}` : "New row"} run=${run}
    label=${({ values }) => (values.delete ? "Delete the row" : "Save")}
    draft="row ${store} ${row.id ?? ""}" initial=${valuesOf(columns, row)} version=${version}
    reread=${row.id && reread} onClose=${onClose}>
    ${Object.entries(columns).map(([name, kind]) =>
      html`<${CellField} name=${name} kind=${kind} value=${cellOf(row, name)} />`)}
    ${row.claimed_by &&
    html`<${CheckField} name="release" label="End the claim of ${nameOf(row.claimed_by)}" />`}
    ${row.id && html`<${CheckField} name="delete" label="Delete this row" />`}
  <//>`;
}

function columnsOf({ store, columns }, rows, query, edit) {
  function heading(name) {
    const order = query.order === name ? `-${name}` : name;
    const arrow = query.order === name ? " ↑" : query.order === `-${name}` ? " ↓" : "";
    return html`<a href=${href("data", store, { ...query, order })}><bdi>${name}</bdi>${arrow}</a>`;
  }
  const button = (row) =>
    html`<button type="button" class="link" aria-label="Edit row ${row.id}" onClick=${() => edit(row)}>
      <${Icon} name="pencil" />Edit
    </button>`;
  const claim = ({ claimed_by: by }) =>
    by && html`<${Badge} tone="info"><${Name} handle=${by} /><//>`;
  return [
    edit && { title: html`<span class="unseen">Edit</span>`, width: "4.5rem", cell: button },
    { title: "Id", width: "7rem", cell: (row) => html`<bdi>${row.id}</bdi>` },
    ...Object.entries(columns).map(([name, kind]) => ({
      title: heading(name),
      label: name,
      width: kind === "text" ? "14rem" : "8rem",
      number: kind === "integer" || kind === "number",
      cell: (row) => shown(cellOf(row, name)),
    })),
    rows.some((row) => row.claimed_by) && { title: "Claimed by", width: "9rem", cell: claim },
  ];
}

/** A text without an operator is searched in all columns. */
const conditionOf = (text) => (text && !/[=<>~]/.test(text) ? `~${text}` : text);

/** On a phone the table has no headings to click. */
function Order({ columns }) {
  const both = (name) => [[name, `${name}, ascending`], [`-${name}`, `${name}, descending`]];
  return html`<${SelectFilter} name="order" label="Sort by" any="As added"
    options=${Object.keys(columns).flatMap(both)} />`;
}

export default function Store({ params: { store }, query }) {
  const [count, setCount] = useRemembered("rows", PAGE);
  const [editing, setEditing] = useState(null);
  const operator = useOperator();
  const filter = { where: conditionOf(query.where), order: query.order };
  const path = `/data/${encodeURIComponent(store)}`;
  const load = (read) => readRows(read, path, filter, { field: "rows", count });
  const options = { variant: count, every: REFRESH_S };
  const result = useReading("artifact_data", [store, filter], load, options);
  const head = result.data?.last;
  const matching = head && query.where ? `${number(head.total)} of ` : "";
  const add = html`<button type="button" class="primary" onClick=${() => setEditing({})}>
    <${Icon} name="plus" />Add row
  </button>`;
  // The list keeps its options, and so the focus, while the rows load in another order.
  const columns = useRef({});
  columns.current = head?.columns ?? columns.current;
  const controls = html`<${Filters}>
    <${TextFilter} name="where" label="Filter" placeholder="A word" />
    <${Order} columns=${columns.current} />
    <span class="muted small">A word is searched in all columns. Conditions look like <code>city=Oslo; score>3</code>.</span>
  <//>`;
  const empty = html`<${Empty} title=${query.where ? "No rows match" : "No rows yet"} />`;
  return html`<${DomainPage} domain="artifact_data" title=${store} of=${result}
    about=${head && matching + counted(head.row_count, "row")} controls=${controls}
    actions=${head && html`<${ExportButton} store=${store} filter=${filter} />
      <${TableButtons} store=${store} />${operator && add}`}>
    ${({ rows, more, last }) => html`<${Card}>
        <${Table} label=${store} rows=${rows} rowKey=${({ id }) => id} empty=${empty}
          columns=${columnsOf(last, rows, query, operator && setEditing)} />
        ${more &&
        html`<div class="more">
          <button type="button" onClick=${() => setCount(count * 2)}>Show more</button>
        </div>`}
      <//>
      ${editing &&
      html`<${RowForm} table=${last} row=${editing} onClose=${() => setEditing(null)} />`}`}
  <//>`;
}
