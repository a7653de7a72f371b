// One shared table: its rows, filtered and ordered, and the form that changes one.

import { useOperator } from "../api.js";
import { Badge, Card, Confirm, Empty, Filters, Icon, Name, SelectField } from "../components.js";
import { CheckField, Table, TextField, TextFilter } from "../components.js";
import { readRows, useReading, useWrite } from "../domains.js";
import { counted, number } from "../format.js";
import { html, useState } from "../lib.js";
import { href } from "../router.js";
import { DomainPage } from "./parts/served.js";

const PAGE = 200;
const REFRESH_S = 5;
const TRUTH = [["", ""], ["true", "Yes"], ["false", "No"]];

const cellOf = (row, name) => (Object.hasOwn(row.values ?? {}, name) ? row.values[name] : "");

function shown(value) {
  if (typeof value === "boolean") return value ? "Yes" : "No";
  return html`<bdi>${String(value)}</bdi>`;
}

function CellField({ name, kind, at, value }) {
  const own = { label: name, name: `c${at}`, initial: String(value) };
  if (kind === "boolean") return html`<${SelectField} ...${own} options=${TRUTH} />`;
  if (kind === "text") return html`<${TextField} ...${own} rows=${/\n/.test(value) ? 3 : 0} />`;
  return html`<${TextField} ...${own} type=${kind === "date" ? "date" : "number"}
    step=${kind === "number" ? "any" : null} />`;
}

/** Only the changed cells are written, so an agent's change to another cell stays. */
function RowForm({ store, columns, row, onClose }) {
  const write = useWrite("artifact_data");
  const entries = Object.entries(columns);
  const lines = (value) => String(value).replace(/\r\n?/g, "\n");
  async function run(form) {
    const typed = entries.map(([name], at) => [name, form[`c${at}`]]);
    const values = Object.fromEntries(
      typed.filter(([name, text]) => lines(text) !== lines(cellOf(row, name))),
    );
    const change = form.delete ? { delete: row.id } : { set: row.id, values };
    const ops = row.id ? [form.release && { release: row.id }, change] : [{ append: values }];
    await write("POST", `/data/${store}`, { ops: ops.filter(Boolean) });
  }
  return html`<${Confirm} title=${row.id ? `Row ${row.id}` : "New row"} label="Save" run=${run}
    onClose=${onClose}>
    ${entries.map(([name, kind], at) =>
      html`<${CellField} name=${name} kind=${kind} at=${at} value=${cellOf(row, name)} />`)}
    ${row.claimed_by &&
    html`<${CheckField} name="release" label="End the claim of ${row.claimed_by}" />`}
    ${row.id && html`<${CheckField} name="delete" label="Delete this row" />`}
  <//>`;
}

function columnsOf({ store, columns }, rows, query, edit) {
  function heading(name) {
    const order = query.order === name ? `-${name}` : name;
    const arrow = query.order === name ? " ↑" : query.order === `-${name}` ? " ↓" : "";
    return html`<a href=${href("data", store, { ...query, order })}><bdi>${name}</bdi>${arrow}</a>`;
  }
  const id = (row) => edit
    ? html`<button type="button" class="ghost" aria-label="Edit row ${row.id}"
        onClick=${() => edit(row)}>${row.id}</button>`
    : row.id;
  const claim = ({ claimed_by: by }) =>
    by && html`<${Badge} tone="info"><${Name} handle=${by} /><//>`;
  return [
    { title: "Id", width: "7rem", cell: id },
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

export default function Store({ params: { store }, query }) {
  const [count, setCount] = useState(PAGE);
  const [editing, setEditing] = useState(null);
  const operator = useOperator();
  const filter = { where: query.where?.split(/ *; */).join("\n"), order: query.order };
  const path = `/data/${encodeURIComponent(store)}`;
  const load = (read) => readRows(read, path, filter, { field: "rows", count });
  const options = { variant: count, every: REFRESH_S };
  const result = useReading("artifact_data", [store, filter], load, options);
  const head = result.data?.last;
  const matching = head && query.where ? `${number(head.total)} of ` : "";
  const add = html`<button type="button" class="primary" onClick=${() => setEditing({})}>
    <${Icon} name="plus" />Add row
  </button>`;
  const controls = html`<${Filters}>
    <${TextFilter} name="where" label="Filter" placeholder="status=open; name~part" />
  <//>`;
  const empty = html`<${Empty} title=${query.where ? "No rows match" : "No rows yet"} />`;
  return html`<${DomainPage} domain="artifact_data" title=${store} of=${result}
    about=${head && matching + counted(head.row_count, "row")} controls=${controls}
    actions=${operator && head && add}>
    ${({ rows, more, last }) => html`<${Card}>
        <${Table} label=${store} rows=${rows} rowKey=${({ id }) => id} empty=${empty}
          columns=${columnsOf(last, rows, query, operator && setEditing)} />
        ${more &&
        html`<div class="more">
          <button type="button" onClick=${() => setCount(count * 2)}>Show more</button>
        </div>`}
      <//>
      ${editing &&
      html`<${RowForm} store=${last.store} columns=${last.columns} row=${editing}
        onClose=${() => setEditing(null)} />`}`}
  <//>`;
}
