"""Collects the facts from which rules.py decides whether an open item has stalled.

UNREADABLE lists the errors that its functions may raise.
"""

from collections import Counter
from collections.abc import Mapping, Sequence, Set
from datetime import datetime
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from actors.admin import Refused
from actors.ports import BrokerError
from crewlet import topics
from crewlet.broker.coordination.store import CONFIG
from crewlet.broker.coordination.table import StoreTable
from crewlet.broker.dead_letter_reads import letter_heads
from crewlet.company import Company
from crewlet.errors import CrewletError
from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.features.landing.checks.machine.comment_rules import is_waiting, was_shown
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.landing.stalls.rules import Facts, Wait
from crewlet.features.landing.stalls.seats import states_of
from crewlet.features.work.tracker.arguments import Arguments
from crewlet.features.work.tracker.reads.progress import OPEN, OpenItem, OpenItems
from crewlet.framework.feature import Host
from crewlet.framework.todo import as_shown, failure_row
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.domain import Question
from crewlet.turns.runs.state_machine import Run, RunState, waits_for

UNREADABLE: Final = (BrokerError, CrewletError, Refused, TimeoutError)

REMINDED_FROM: Final = StoreTable(
    CONFIG, "stalls.from", datetime, until="for good", erasure="no_text"
)
"""When the company first ran a release that posts reminders on stalled items."""

MAX_IDLE_SEATS: Final = 256
"""How many agents' states are read even without items or messages. A company may have 10,000."""


def has_tracker(host: Host) -> bool:
    return any(domain.name == TRACKER for domain in host.state_logs.domains())


async def read_tracker[A: Struct, R: Struct](host: Host, question: Question[A, R], args: A) -> R:
    """Read this node's copy of the tracker, including its own writes.

    An exact read is avoided, because each would append to the log.
    """
    logs = host.state_logs
    fresh = Freshness(level="stale", min_position=logs.floors.of(logs.register[TRACKER].stream))
    answer = await logs.read(question, args, surface="rest", freshness=fresh)
    if not answer.complete:
        raise Refused("partial", "this node cannot apply all changes of the tracker; upgrade it")
    return answer.value


async def open_items(host: Host) -> OpenItems:
    return await read_tracker(host, OPEN, Arguments()) if has_tracker(host) else OpenItems([])


async def facts_about(host: Host, items: Sequence[OpenItem]) -> Facts:
    """Read what could move these items on: mail, seats, runs, questions and branches."""
    company = host.company()
    boxes = await host.broker.list(topics.INBOXES)
    filled = {box.mailbox for box in boxes if box.waiting + box.in_flight}
    agents = [seat.handle for seat in company.agents()]
    with_mail = {handle for handle in agents if topics.inbox_of(handle) in filled}
    wanted = {*with_mail, *(one.item.assignee for one in items), *agents[:MAX_IDLE_SEATS]}
    start = await REMINDED_FROM.get(host.store)
    runs = await host.runs.all() if items else ()
    runs = [run for run in runs if company.seat(run.handle)]  # a removed seat moves no item
    pending = await _pending(host, runs) if items else {}
    landings = await LandingStore(host.store).open() if items and company.workspaces else []
    landings = [
        landing
        for landing in landings
        if landing.seat in company.workspaces and not landing.in_turn
    ]
    now = host.clock.now()
    current_keys = {key: one.item.key for one in items for key in one.former_keys}
    landings = [_with_keys(landing, current_keys) for landing in landings]
    return Facts(
        company=company,
        now=now,
        reminded_from=start or now,
        seats=await states_of(host, (handle for handle in agents if handle in wanted)),
        with_mail=with_mail,
        pending=_of_landings(landings, with_mail) | pending,
        merging={
            key: landing.seat
            for landing in landings
            if _needs_no_review(landing)
            for key in landing.keys
        },
        mergeable=_mergeable(landings, company, now),
        disabled=host.disabled.known,
    )


def _with_keys(landing: Landing, current: Mapping[str, str]) -> Landing:
    """Give the landing its items' current keys, which change with a move to another project."""
    items = tuple(replace(one, key=current.get(one.key, one.key)) for one in landing.items)
    return replace(landing, items=items)


def _needs_no_review(landing: Landing) -> bool:
    """Whether the item's merge is requested, under way or done.

    The landing is asked, because it changes before the request and the item's state do.
    """
    return landing.is_under_way or landing.state in ("waiting", "merged")


def _mergeable(
    landings: Sequence[Landing], company: Company, now: datetime
) -> dict[tuple[str, str], str]:
    """Return the commit that `crewlet approve` on an item would merge, by item and seat.

    An item with two waiting branches has none, because the comment could mean either.
    """
    waiting = [
        (key, landing) for landing in landings if is_waiting(landing) for key in landing.keys
    ]
    branches = Counter(key for key, _ in waiting)
    return {
        (key, landing.seat): landing.head
        for key, landing in waiting
        if branches[key] == 1
        and was_shown(landing, now)
        and company.workspaces[landing.seat].merges
        if landing.is_mergeable or landing.state == "approved"
    }


def _of_landings(landings: Sequence[Landing], with_mail: Set[str]) -> dict[str, Wait]:
    """Return what each item's branch waits for, by the item's conversation.

    Waiting for the agent to read a comment counts only if the agent has mail. Without it, nothing
    would wake the agent, so the item needs a reminder.
    """
    found: dict[str, Wait] = {}
    for landing in landings:
        code = landing.hold.code if landing.hold else "queued"
        if landing.waits_for and (code != "unread" or landing.seat in with_mail):
            subject = (landing.has_pull and landing.pull and landing.pull.url) or "its work"
            wait = Wait(code, f"{subject} waits for {landing.waits_for}")
        elif landing.has_pull and landing.state == "pushed" and landing.seat in with_mail:
            wait = Wait("check", "its new commit waits for its check")
        else:
            continue
        found |= {f"{TRACKER}:{key}": wait for key in landing.keys}
    return found


async def _pending(host: Host, runs: Sequence[Run]) -> dict[str, Wait]:
    """Return what each conversation waits for: a failed turn, a colleague's answer or a run."""
    found = {}
    for row in map(failure_row, await letter_heads(host.broker)):
        found[row.conversation] = Wait("failed", f"its turn failed: `crewlet dlq show {row.id}`")
    for stored in await ChannelStore(host.store).all():
        if (channel := stored.channel).state != "closed":
            found[channel.asked_in] = Wait("ask", f"waits for an answer from {channel.target}")
    for run in runs:
        if not run.over:
            shown = as_shown(run, host.disabled.known)
            what = waits_for(shown) if run.state is RunState.ASKING else f"the run {run.run_id}"
            found[run.origin.conversation_identity] = Wait("run", f"waits for {what}")
    return found
