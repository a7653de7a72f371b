"""Adds `crewlet report` to a node, and the notices that tell people what needs them.

The report lists what waits for a person, what is stuck, what was done and what it cost. The other
modules of this folder are imported on first use, because they import the tracker.
"""

from collections.abc import Sequence
from datetime import timedelta
from functools import partial
from typing import Final

from actors.admin import Caller, Refused
from actors.fleet.lease import SeatLease
from actors.tasks import Tasks
from crewlet.common.chores import Chore
from crewlet.company import Company
from crewlet.features.supervision.report.results import CompanyReport, ReportArgs
from crewlet.framework.domains.calls import author_of
from crewlet.framework.feature import Host, Parts, Singleton
from crewlet.framework.operation import MAX_LISTED_SEATS, MAX_QUOTED_CHARS, Rows, Verbs
from crewlet.framework.retrying import BackgroundRetrier
from crewlet.framework.todo import Todo
from crewlet.turns.ending import Ending
from crewlet.turns.hooks import TurnHooks

VERBS: Final = Verbs[Host]()


async def setup(host: Host) -> Parts:
    tasks = Tasks()
    host.closers.push_async_callback(tasks.stop, 0)
    retrying = BackgroundRetrier("unfinished-task", host.closers)

    async def ended(ending: Ending) -> None:
        """Note how a task has ended, so that the report can list it if it is unfinished."""
        from crewlet.features.supervision.report.turn_end import record_ending

        await retrying.run(partial(record_ending, host, ending))

    async def for_fleet(lease: SeatLease) -> None:
        """Send the notices about the whole company. One node of the fleet runs this."""
        from crewlet.features.supervision.report.sender import Sender

        sender = Sender(host)
        await host.chores.run(Chore("notices", partial(sender.for_fleet, lease), sender.wait_s))

    async def follow(company: Company) -> None:
        """Once the company wants notices, start sending those about this node's own alarms."""
        if _notifies(company) and not tasks:
            from crewlet.features.supervision.report.sender import Sender

            sender = Sender(host)
            chore = Chore("node-alarms", sender.for_node, sender.wait_s, first_s=sender.wait_s())
            tasks.start(host.chores.run(chore), name=chore.name)

    async def questions(handle: str) -> Sequence[Todo]:
        """Return the seat's open questions to people on tracker items."""
        if not host.company().projects:
            return ()
        from crewlet.features.supervision.report.reader import questions_on_items

        return await questions_on_items(host, handle)

    singleton = Singleton("report", for_fleet, when=_notifies)
    return Parts(
        verbs=VERBS.bound(host),
        singletons=(singleton,),
        follow=(follow,),
        questions=(questions,),
        hooks=TurnHooks(ended=(ended,)),
    )


def _notifies(company: Company) -> bool:
    """Whether the company file names a command or a URL to send notices to."""
    return bool(company.approvals.notify) or company.approvals.notify_url is not None


@VERBS.add(
    "report",
    ReportArgs,
    route="GET /report",
    about="What needs a person, what is stuck, what was done, and the cost",
    row=CompanyReport,
    role="viewer",
    # The report shows tracker items, so no turn may read it if any seat is denied the tracker.
    people_only=lambda company: "none" in company.work_tools.values(),
    title=lambda args: "report",  # with a title, the node looks up the person at its socket
)
async def report(host: Host, args: ReportArgs, caller: Caller) -> Rows:
    from crewlet.features.supervision.report.reader import Reader

    company = host.company()
    humans = [seat.handle for seat in company.seats if not seat.is_agent]
    if args.person and args.person not in humans:
        known = ", ".join(humans[:MAX_LISTED_SEATS]) or "none"
        why = f"{args.person[:MAX_QUOTED_CHARS]!r} is no human seat; there are: {known}"
        raise Refused("bad_args", why, exit=2)
    now = host.clock.now()
    if args.since is not None and not 0 <= args.since.timestamp() <= now.timestamp():
        raise Refused("bad_args", "`since` must be a time between 1970 and now", exit=2)
    person = args.person or author_of(company, caller).seat
    reader = Reader(host, args.since or now - timedelta(hours=24))
    found = await reader.read(person=person, history=args.history)
    found.needs_you = [row.shown_to(caller) for row in found.needs_you]
    yield found
