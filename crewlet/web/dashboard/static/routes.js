// Every page, and what features add to the inbox and to an item. Each addition is one line.

/** `file` is in pages/; its default export receives `params` and `query`.
 *
 *  A page with a `title` and an `icon` is in the menu: at the top, `under` the path of another
 *  entry while that one is open, or under "system". A page without a title marks the entry `under`.
 *  `needs` lists domains, of which the company must use one. `role: "operator"` hides the entry
 *  from viewers, and `fleet: true` on a single node. `css: true` loads pages/FILE.css first.
 *  @type {{ path: string, file: string, title?: string, icon?: string, under?: string,
 *    needs?: string[], role?: string, fleet?: boolean, css?: boolean }[]} */
export const ROUTES = [
  { path: "/", file: "inbox/inbox", title: "Inbox", icon: "inbox" },
  { path: "/approvals", file: "inbox/approvals", under: "/" },
  { path: "/chat", file: "chat/chat", title: "Chat", icon: "message-circle" },
  { path: "/work", file: "work/board", title: "Board", icon: "square-kanban", needs: ["tracker"] },
  { path: "/work/:key", file: "work/item", under: "/work" },

  { path: "/pages", file: "knowledge/spaces", title: "Pages", icon: "file-text", needs: ["pages"] },
  { path: "/pages/:id", file: "knowledge/page", under: "/pages" },
  { path: "/artifacts", file: "artifacts/artifacts", title: "Artifacts", icon: "paperclip", under: "/pages",
    needs: ["artifacts"] },
  { path: "/artifacts/:id", file: "artifacts/artifact", under: "/artifacts", css: true },
  { path: "/data", file: "data/stores", title: "Tables", icon: "table", under: "/pages",
    needs: ["artifact_data"] },
  { path: "/data/:store", file: "data/store", under: "/data" },

  { path: "/team", file: "team/team", title: "Team", icon: "users", css: true },
  { path: "/people", file: "team/people", title: "People", icon: "user", under: "/team",
    needs: ["iam"] },
  { path: "/learning", file: "team/learning", title: "Learning", icon: "graduation-cap", under: "/team",
    role: "operator" },
  { path: "/seats/:handle", file: "team/seat", under: "/team", css: true },

  { path: "/spend", file: "team/spend", title: "Spend", icon: "circle-dollar-sign" },

  { path: "/activity", file: "activity/activity", title: "Activity", icon: "activity" },
  { path: "/conversations", file: "activity/conversations", title: "Conversations", icon: "list",
    under: "/activity" },
  { path: "/turns/:id", file: "activity/turn", under: "/activity" },

  ...[
    { path: "/overview", file: "system/overview", title: "Overview", icon: "layout-dashboard" },
    { path: "/alarms", file: "inbox/alarms", title: "Alarms", icon: "triangle-alert" },
    { path: "/dead-letters", file: "inbox/dead-letters", title: "Failed messages", icon: "mail-warning" },
    { path: "/turns", file: "activity/turns", title: "Turns", icon: "repeat" },
    { path: "/asks", file: "system/asks", title: "Asks", icon: "circle-question-mark" },
    { path: "/integrations", file: "system/integrations", title: "Integrations", icon: "link" },
    { path: "/schedules", file: "system/schedules", title: "Schedules", icon: "clock" },
    { path: "/events", file: "system/events", title: "Events", icon: "zap" },
    { path: "/fleet", file: "system/fleet", title: "Fleet", icon: "server", fleet: true },
    { path: "/replication", file: "system/replication", title: "Replication", icon: "network", fleet: true,
      needs: ["iam", "tracker", "pages", "artifacts"] },
  ].map((page) => ({ ...page, under: "system" })),
  { path: "/conversations/:id", file: "activity/conversation", under: "/conversations" },
  { path: "/turns/:id/trace", file: "activity/turn-trace", under: "/turns" },
  { path: "/traces/:id", file: "activity/trace", under: "/turns" },
  { path: "/events/:id", file: "system/events", under: "/events" },
  { path: "/find", file: "find" },
];

/** Further kinds of rows in the inbox: `kind: "FILE"`, in pages/inbox/. The file exports `title`
 *  and `icon` for its section, and by default a component of `{row}` that renders one `<li>`. The
 *  rows are those of /todo with that kind, and those that its optional `load()` returns.
 *  @type {Record<string, string>} */
export const INBOX_KINDS = {
  lesson: "lesson-row",
};

/** Files in pages/work/ that add to an item's page. Each may export the hook `useEntries(item)`,
 *  which returns `[{at, view}]` for the thread (milliseconds, and an `<li>` with a key), and the
 *  component `Aside` of `{item}`, which stands below the item's fields. Its component `NewField`
 *  joins the form of a new item, and `newArgs(values)` makes arguments of that form's inputs.
 *  @type {string[]} */
export const ITEM_PARTS = [
  "item-plan",
  "item-budget",
  "item-artifacts",
];
