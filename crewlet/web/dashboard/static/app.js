// The frame: login, menu, search, and the page that the route names.

import { logIn, session, useOperator } from "./api.js";
import { Empty, Failure, IconButton, KeyDialog, Loading, Notices, Page } from "./components.js";
import { useDomainsOfNode } from "./domains.js";
import { useInboxOfNode } from "./inbox.js";
import { html, render, useEffect, useErrorBoundary, useRef, useState } from "./lib.js";
import { connect, connection } from "./live.js";
import { Account, Brand, Menu, PhoneTabs } from "./frame/menu.js";
import { Overlays, fileItem, openSearch, useMayFile } from "./frame/overlays.js";
import { useRosterOfNode } from "./roster.js";
import { href, match, navigate, route } from "./router.js";
import { ROUTES } from "./routes.js";
import "./steady.js";
import { scrollBack } from "./visits.js";

function LoggedOut({ state, why, signIn }) {
  const out = state === "out";
  return html`<main class="gate">
    <div class="card">
      <${Brand} />
      <h1>${out ? "You are logged out" : "Waiting for the node"}</h1>
      ${why && html`<p class="banner warn" role="status">${why}</p>`}
      ${signIn &&
      html`<a class="button primary" href="${signIn}?to=${encodeURIComponent(location.hash)}">
        Sign in
      </a>`}
      ${out
        ? html`<p>
              ${signIn ? "Or run" : "Run"} this on the machine of a node, and open the link that it
              prints:
            </p>
            <pre class="json">crewlet dashboard</pre>
            <p class="muted">A link works once and expires after a short time.</p>`
        : html`<p>
            This page tries again by itself. If the node has stopped, run
            <code>crewlet up</code> with the same options as before.
          </p>`}
    </div>
  </main>`;
}

function Tools() {
  return html`<div class="side-head">
    <${Brand} />
    <${IconButton} icon="search" label="Search" title="Search ( / )" onClick=${openSearch} />
    ${useMayFile() &&
    html`<${IconButton} icon="square-pen" label="File an item" title="File an item ( C )"
      onClick=${() => fileItem()} />`}
  </div>`;
}

/** Reads what all pages share. It is a component of its own, so that news render no page again. */
function Readers() {
  useEffect(connect, []);
  useDomainsOfNode();
  useInboxOfNode();
  useRosterOfNode();
  return null;
}

function Offline() {
  const state = connection.use();
  if (state === "blocked") {
    return html`<p class="offline banner warn" role="alert">
      The node answers, but its WebSocket does not open, so news come late. If a proxy is in
      between, it must pass the headers <code>Upgrade</code> and <code>Connection</code>.
    </p>`;
  }
  if (state !== "lost") return null;
  return html`<p class="offline banner warn" role="alert">
    The connection to the node is lost, so this page may be out of date. Reconnecting…
  </p>`;
}

function ReadOnly() {
  if (useOperator()) return null;
  return html`<p class="read-only banner">
    You are a viewer, so you can read but not write, answer or approve. For that, ask
    ${session.get().login ? " an admin for the role operator" : " for an operator's login link"}.
  </p>`;
}

const sheets = new Map();

function loadSheet(file) {
  const load = (resolve) => {
    const link = { rel: "stylesheet", href: `static/pages/${file}.css` };
    const settled = { onload: resolve, onerror: resolve };
    document.head.append(Object.assign(document.createElement("link"), link, settled));
  };
  if (!sheets.has(file)) sheets.set(file, new Promise(load));
  return sheets.get(file);
}

/** Loads a page's file. A page that fails leaves the menu usable. */
function Outlet({ page: { file, css }, params, query }) {
  /** @type {State<{ View?: Function, failure?: Error }>} */
  const [{ View, failure }, setLoaded] = useState({});
  const [crash] = useErrorBoundary((error) => console.error(error));
  useEffect(() => {
    Promise.all([import(`./pages/${file}.js`), css && loadSheet(file)]).then(
      ([module]) => setLoaded({ View: module.default }),
      (error) => setLoaded({ failure: error }),
    );
  }, []);
  if (crash || failure) {
    return html`<${Page} title="This page cannot be shown">
      <${Failure} error=${crash || failure} retry=${() => location.reload()} />
    <//>`;
  }
  if (!View) return html`<${Loading} />`;
  return html`<${View} params=${params} query=${query} />`;
}

function Frame() {
  const current = route.use();
  const { segments, query, scroll } = current;
  const found = ROUTES.find(({ path }) => match(path, segments));
  const place = href(...segments);
  /** @type {Ref<HTMLElement>} */
  const main = useRef();
  const previous = useRef(place);
  useEffect(() => {
    // Keyboards and screen readers continue in the new page, as after a real page load.
    if (previous.current === place) return;
    previous.current = place;
    main.current.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [place]);
  useEffect(() => (scroll ? scrollBack(document.documentElement, scroll) : undefined), [current]);
  const params = found && match(found.path, segments);
  return html`<div class="frame">
    <header class="side">
      <button type="button" class="skip" onClick=${() => main.current.focus()}>
        Skip to the content
      </button>
      <${Tools} />
      <${Menu} page=${found} />
      <${Account} />
    </header>
    <main ref=${main} tabindex="-1">
      <${Offline} /><${ReadOnly} />
      ${found
        ? html`<${Outlet} key=${place} page=${found} params=${params} query=${query} />`
        : html`<${Page} title="No such page">
            <${Empty} icon="search"><a href="#/">Go to the inbox</a><//>
          <//>`}
      <div id="dialogs" />
    </main>
    <${PhoneTabs} page=${found} />
    <${Overlays} />
    <${KeyDialog} />
    <${Notices} />
    <${Readers} />
  </div>`;
}

function App() {
  const user = session.use();
  if (user.state === "unknown") return null;
  return user.state === "in" ? html`<${Frame} />` : html`<${LoggedOut} ...${user} />`;
}

/** Return the login code of the URL, and remove it from the address bar and the history. */
function takeCode() {
  const code = new URLSearchParams(location.hash.slice(1)).get("code");
  if (!location.hash.startsWith("#code=")) return null;
  navigate("#/", { replace: true });
  return code;
}

// A link that is pasted into an open tab changes only the fragment.
addEventListener("hashchange", () => {
  const code = takeCode();
  if (code) logIn(code);
});
// The user may have opened a new link in another tab.
addEventListener("focus", () => session.get().state === "out" && logIn(null));
logIn(takeCode());
render(html`<${App} />`, document.getElementById("app"));
