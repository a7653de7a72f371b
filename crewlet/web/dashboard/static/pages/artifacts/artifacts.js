// The artifacts, the latest first.

import { Card, CheckFilter, Empty, Filters, Name, Table, Time } from "../../components.js";
import { readRows, useReading } from "../../domains.js";
import { bytes } from "../../format.js";
import { html, useState } from "../../lib.js";
import { href } from "../../router.js";
import { Publish } from "./publish.js";
import { DomainPage } from "../parts/served.js";

const PAGE = 200;

const minor = (title, width, cell, number = false) => ({ title, width, cell, number, minor: true });

const COLUMNS = [
  {
    title: "Artifact",
    cell: ({ id, title }) => html`<a href=${href("artifacts", id)}><bdi>${title}</bdi></a>`,
  },
  minor("Item", "7rem", ({ item }) => item && html`<a href=${href("work", item)}>${item}</a>`),
  minor("Version", "5rem", ({ version }) => version, true),
  minor("Size", "6rem", ({ size }) => bytes(size), true),
  minor("By", "10rem", ({ by }) => html`<${Name} handle=${by} />`),
  { title: "Published", width: "9rem", cell: ({ at }) => html`<${Time} at=${at} />` },
];

export default function Artifacts({ query: { trashed } }) {
  const [count, setCount] = useState(PAGE);
  const load = (read) => readRows(read, "/artifacts", { trashed }, { field: "artifacts", count });
  const result = useReading("artifacts", { trashed }, load, { variant: count });
  const empty = trashed
    ? html`<${Empty} title="The trash is empty" />`
    : html`<${Empty} icon="paperclip" title="No artifacts yet">
        Ask an agent to publish a report, a page or a chart, or publish files of your own.
      <//>`;
  return html`<${DomainPage} domain="artifacts" title="Artifacts" of=${result}
    actions=${html`<${Publish} primary />`}
    controls=${html`<${Filters}><${CheckFilter} name="trashed" label="Trash" /><//>`}>
    ${({ rows, more }) => html`<${Card}>
      <${Table} label="Artifacts" columns=${COLUMNS} rows=${rows} rowKey=${({ id }) => id}
        empty=${empty} />
      ${more &&
      html`<div class="more">
        <button type="button" onClick=${() => setCount(count + PAGE)}>Show more</button>
      </div>`}
    <//>`}
  <//>`;
}
