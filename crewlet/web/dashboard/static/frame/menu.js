// The menu of routes.js: beside the page, or four tabs on a phone.

import { logOut, session } from "../api.js";
import { Avatar, Dialog, Icon, IconButton, notifyFailure } from "../components.js";
import { domains, isFleet } from "../domains.js";
import { drafts, draftsOf, dropDrafts } from "../drafts.js";
import { capped } from "../format.js";
import { waiting } from "../inbox.js";
import { html, useEffect, useState } from "../lib.js";
import { connection } from "../live.js";
import { Drafts } from "../pages/parts/drafts-dialog.js";
import { companyName, nameOf, roster } from "../roster.js";
import { ROUTES } from "../routes.js";
import { theme, toggleTheme } from "../theme.js";

const CONNECTION = {
  connecting: "Connecting",
  live: "Live",
  lost: "Reconnecting",
  blocked: "Not live",
};
const PHONE_TABS = 3; // and More

export function Brand() {
  return html`<a class="brand" href="#/">
    <img src="static/icon.svg" alt="" /><span class="cut">${companyName.use() || "crewlet"}</span>
  </a>`;
}

/** The pages that this session's menu shows. */
export function useEntries() {
  const [used, { role }] = [domains.use(), session.use()];
  const isUsed = (page) => page.needs?.some((domain) => used[domain]) ?? true;
  const isAllowed = (page) => role === "admin" || (page.role ?? role) === role;
  const pages = isFleet.use() ? ROUTES : ROUTES.filter((page) => !page.fleet);
  return pages.filter((page) => page.title && isUsed(page) && isAllowed(page));
}

function entryOf(page) {
  return page?.title ? page : ROUTES.find(({ path }) => path === page?.under);
}

function Count({ path }) {
  const count = waiting.use();
  return path === "/" && count > 0 && html` <span class="badge info">${capped(count)}</span>`;
}

function Entry({ page: { path, icon, title }, current, nested = false }) {
  return html`<a href="#${path}" class=${nested ? "under" : null}
    aria-current=${path === current?.path ? "page" : null}>
    <${Icon} name=${icon} />${title}<${Count} path=${path} />
  </a>`;
}

function DraftsEntry() {
  const [open, setOpen] = useState(false);
  drafts.use();
  const count = draftsOf().length;
  return html`${count > 0 &&
    html`<button type="button" class="ghost" onClick=${() => setOpen(true)}>
      <${Icon} name="pencil" />Drafts <span class="badge">${capped(count)}</span>
    </button>`}
    ${open && html`<${Drafts} onClose=${() => setOpen(false)} />`}`;
}

export function Menu({ page, unfolded = false }) {
  const entries = useEntries();
  const current = entryOf(page);
  const [open, setOpen] = useState(false);
  useEffect(() => {
    if (current?.under === "system") setOpen(true);
  }, [current]);
  const below = (path) => entries.filter(({ under }) => under === path);
  const link = (one, nested) =>
    html`<${Entry} key=${one.path} page=${one} current=${current} nested=${nested} />`;
  function section(top) {
    const isShown = entries.includes(top);
    const isOpen = unfolded || !isShown || [current?.path, current?.under].includes(top.path);
    return [isShown && link(top), isOpen && below(top.path).map((one) => link(one, isShown))];
  }
  return html`<nav class="menu" aria-label="Pages">
    ${ROUTES.filter(({ title, under }) => title && !under).map(section)}
    <details open=${open} ontoggle=${(event) => setOpen(event.target.open)}>
      <summary>System<${Icon} name="chevron-right" /></summary>
      <div>${below("system").map((one) => link(one))}</div>
    </details>
    <${DraftsEntry} />
  </nav>`;
}

export function Account() {
  const [{ name, role, person }, state] = [session.use(), connection.use()];
  roster.use();
  const [other, icon] = theme.use() === "dark" ? ["Light", "sun"] : ["Dark", "moon"];
  const [asks, setAsks] = useState(false);
  const leave = () => logOut().then(dropDrafts, notifyFailure);
  return html`<div class="account">
    <${Avatar} name=${person ?? name} />
    <div class="who">
      <span class="user cut" title="${name} (${role})">
        ${person ? nameOf(person) : name}${role === "viewer" && " (viewer)"}
      </span>
      <span class="connection ${state}" role="status">${CONNECTION[state]}</span>
    </div>
    <${IconButton} icon=${icon} label="${other} theme" onClick=${toggleTheme} />
    <${IconButton} icon="log-out" label="Log out"
      onClick=${() => (drafts.get().size ? setAsks(true) : leave())} />
    ${asks && html`<${Drafts} logOut=${leave} onClose=${() => setAsks(false)} />`}
  </div>`;
}

export function PhoneTabs({ page }) {
  const [open, setOpen] = useState(false);
  const tabs = useEntries().filter(({ under }) => !under).slice(0, PHONE_TABS);
  const current = entryOf(page);
  const closeOnLink = (event) => event.target.closest("a") && setOpen(false);
  return html`<nav class="phone-tabs" aria-label="Main pages">
      ${tabs.map((one) => html`<${Entry} key=${one.path} page=${one} current=${current} />`)}
      <button type="button" aria-current=${tabs.includes(current) ? null : "true"}
        onClick=${() => setOpen(true)}><${Icon} name="menu" />More</button>
    </nav>
    ${open &&
    html`<${Dialog} title="Menu" light onClose=${() => setOpen(false)}>
      <div onClick=${closeOnLink}><${Menu} page=${page} unfolded /></div>
      <${Account} />
    <//>`}`;
}
