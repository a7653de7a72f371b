"""The verbs behind the dashboard's Team page: show the org chart, and edit the company file."""

import asyncio
from datetime import datetime
from functools import partial
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from actors.admin import Caller, Refused
from crewlet.common.redaction import redacted
from crewlet.company import env_file
from crewlet.errors import CrewletError
from crewlet.features.people.team.chart import Chart, chart_of
from crewlet.features.people.team.editor import Edit, Edited, Editor, diff_of
from crewlet.framework.feature import Host, Parts
from crewlet.framework.operation import Nothing, Rows, Verbs, this_node
from crewlet.framework.people import includes, is_local

BODY_BYTES: Final = 1024 * 1024
NAMED_ITEMS: Final = 20


class Service:
    def __init__(self, host: Host) -> None:
        self.revisions = host.revisions
        self._variables = partial(env_file.variables, host.folder)
        self.editor = Editor(host.revisions, self._variables, partial(_items_left_by, host))
        self.company = host.company
        self._cached_chart: tuple[object, Chart] | None = None  # the cache: its key, and the chart

    async def chart(self) -> Chart:
        """Return the chart. It is cached, so that the file is parsed once for each revision."""
        company = self.company()
        number = self.revisions.number
        key = company.source_text, number, self.editor.file
        if self._cached_chart is None or self._cached_chart[0] != key:
            # If the node has no company file to write to, the user must download an edited text.
            saved: Final = "download" if key[2] is None else "file"
            env = self._variables()
            self._cached_chart = key, await asyncio.to_thread(chart_of, company, number, saved, env)
        return self._cached_chart[1]


async def _items_left_by(host: Host, handle: str) -> str:
    """Return a warning that names the seat's open items, or '' if it has none."""
    if not host.company().projects:
        return ""
    from crewlet.features.work.tracker import queries  # only with a `project`
    from crewlet.features.work.tracker.reads import questions  # only with a `project`

    wanted = queries.Filter(assignee=handle, limit=NAMED_ITEMS)
    try:
        found = (await host.state_logs.read(questions.LIST, wanted, surface="operator")).value
    except CrewletError as error:
        return f"could not read the items of {handle}: {error}"
    keys = ", ".join(item.key for item in found.items) + (" and more" if found.next else "")
    return keys and f"{handle} has open items, which wait until you assign them anew: {keys}"


class Number(Struct, frozen=True, forbid_unknown_fields=True):
    number: int


class RevisionRow(Struct, frozen=True, kw_only=True):
    revision: int
    active: bool
    at: datetime
    by: str


VERBS: Final = Verbs[Service]()


async def setup(host: Host) -> Parts:
    service = Service(host)
    return Parts(verbs=VERBS.bound(service), provides=(service.editor,))


@VERBS.add("company.show", Nothing, route="GET /company", about="The org chart", row=Chart)
async def show(service: Service, args: Nothing, caller: Caller) -> Rows:
    chart = await service.chart()
    may_edit = is_local(caller) or includes(
        caller.role, "admin" if service.company().iam else "operator"
    )
    warning = service.editor.restart_warning if may_edit else ""
    yield replace(chart, editable=may_edit and chart.revision > 0, restart_warning=warning)


@VERBS.add(
    "company.edit",
    Edit,
    route="PATCH /company",
    about="Change the company file",
    row=Edited,
    target=this_node,
    title=lambda args: "company.try" if args.dry_run else "company.edit",
    people_only=True,
    role="admin",
    body_bytes=BODY_BYTES,
    counts_as="harmless",
)
async def edit(service: Service, args: Edit, caller: Caller) -> Rows:
    yield await service.editor.edit(args, caller.user)


@VERBS.add(
    "company.history", Nothing, route="GET /company/revisions", about="Revisions", row=RevisionRow
)
async def history(service: Service, args: Nothing, caller: Caller) -> Rows:
    kept = await service.revisions.kept()
    for one in reversed(kept):
        yield RevisionRow(revision=one.number, active=one is kept[-1], at=one.at, by=one.by)


@VERBS.add(
    "company.diff",
    Number,
    route="GET /company/revisions/{number}",
    about="What a revision changed",
    people_only=True,
)
async def diff(service: Service, args: Number, caller: Caller) -> Rows:
    new = await service.revisions.text_of(args.number)
    old = await service.revisions.text_of(args.number - 1) if args.number > 1 else ""
    yield {"revision": args.number, "diff": await asyncio.to_thread(diff_of, old, new)}


@VERBS.add(
    "company.file", Nothing, route="GET /company/file", about="The active text", people_only=True
)
async def file(service: Service, args: Nothing, caller: Caller) -> Rows:
    text = await service.revisions.text_of(None)
    if redacted(text) != text:
        why = "the file has a text that the API masks as a secret; use `crewlet revision show`"
        raise Refused("masked", why, exit=3)
    yield {"text": text}
