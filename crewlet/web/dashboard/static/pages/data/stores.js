// The shared tables.

import { Card, Empty, Name, Table, Time } from "../../components.js";
import { useReading } from "../../domains.js";
import { number } from "../../format.js";
import { html } from "../../lib.js";
import { href } from "../../router.js";
import { DomainPage } from "../parts/served.js";
import { TableButtons } from "./table-forms.js";

const COLUMNS = [
  { title: "Table", cell: ({ store }) => html`<a href=${href("data", store)}>${store}</a>` },
  { title: "Rows", width: "6rem", number: true, cell: (one) => number(one.row_count) },
  { title: "Columns", minor: true, cell: ({ columns }) => Object.keys(columns).join(", ") },
  { title: "By", width: "10rem", minor: true, cell: ({ by }) => html`<${Name} handle=${by} />` },
  { title: "Changed", width: "9rem", cell: ({ changed }) => html`<${Time} at=${changed} />` },
];

export default function Stores() {
  const result = useReading("artifact_data", "stores", (read) => read("/data"));
  const empty = html`<${Empty} icon="table" title="No tables yet">
    Ask an agent to keep a list in a table, make one yourself, or import a sheet.
  <//>`;
  return html`<${DomainPage} domain="artifact_data" title="Tables" of=${result}
    actions=${html`<${TableButtons} />`}>
    ${({ stores }) => html`<${Card}>
      <${Table} label="Tables" columns=${COLUMNS} rows=${stores} rowKey=${({ store }) => store}
        empty=${empty} />
    <//>`}
  <//>`;
}
