"""Lets one seat ask another a question (agent to agent, A2A), and adds the commands for that."""

from functools import partial
from typing import Any, Final

import msgspec
from msgspec import Struct

from actors.admin import Caller, Refused
from crewlet.errors import AskRefused
from crewlet.features.delegation.a2a.ask import AskService
from crewlet.features.delegation.a2a.awaited import AwaitedRequest, awaited_requests
from crewlet.features.delegation.a2a.channel import Channel
from crewlet.features.delegation.a2a.closing import ChannelCloser
from crewlet.features.delegation.a2a.erasure import QuestionEraser
from crewlet.features.delegation.a2a.expired import drop_expired
from crewlet.features.delegation.a2a.maintenance import ChannelMaintenance
from crewlet.features.delegation.a2a.replies import ReplyOutbox
from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.framework.feature import Host, Parts, Singleton
from crewlet.framework.operation import MAX_QUOTED_CHARS, Rows, Verbs, agent_of
from crewlet.framework.paging import Paged
from crewlet.turns.hooks import TurnHooks
from crewlet.turns.inquiries.rules import reply_id, request_id


class A2AService:
    """The parts of this feature.

    Turns ask through `asking`, and their answers go out through `answering`. `sweep` runs on one
    node, and looks after channels that were left unfinished.
    """

    def __init__(self, host: Host) -> None:
        self.channels = ChannelStore(host.store)
        self.closing = closing = ChannelCloser(host, self.channels)
        self.asking = AskService(host, self.channels, closing)
        self.answering = ReplyOutbox(self.channels, closing, host.company)
        self.sweep = ChannelMaintenance(host, self.channels, self.answering)

    async def open_ids(self) -> list[str]:
        """Return the ids that belong to open channels, so that their stored rows are not erased."""
        channels = [one.channel for one in await self.channels.all() if not one.channel.closed_at]
        ids = [channel.id for channel in channels]
        tasks = [task.id for channel in channels for task in channel.tasks]
        return [*ids, *map(request_id, ids), *map(reply_id, ids), *tasks]


async def setup(host: Host) -> Parts:
    a2a = A2AService(host)
    return Parts(
        verbs=VERBS.bound(host),
        hooks=TurnHooks(guards=(partial(drop_expired, host),)),
        outboxes=(a2a.answering,),
        singletons=(Singleton("channels", a2a.sweep.run),),
        open_ids=(a2a.open_ids,),
        erasers=(QuestionEraser(host.store, a2a.closing),),
        provides=(a2a,),
        asks=a2a.asking,
    )


class Listing(Paged, frozen=True):
    """`all` includes closed channels."""

    all: bool = False


class One(Struct, frozen=True, forbid_unknown_fields=True):
    channel: str


class Ask(Struct, frozen=True, forbid_unknown_fields=True):
    """`turn` is the id of the asking turn, which must run on this node."""

    handle: str
    brief: str
    turn: str


class OfWork(Struct, frozen=True, forbid_unknown_fields=True):
    """Either the key of a `conversation`, such as `chat:pricing`, or the `event_id` of a task."""

    handle: str
    conversation: str = ""
    event_id: str = ""


VERBS: Final = Verbs[Host]()


@VERBS.add("channel.ls", Listing, route="GET /asks", about="Questions from seat to seat")
async def ls(host: Host, args: Listing, caller: Caller) -> Rows:
    """List channels, oldest first."""
    stored = [one.channel for one in await ChannelStore(host.store).all()]
    page = args.of(stored, lambda one: one.closed_at)
    for channel in sorted(page, key=lambda one: one.opened_at):
        if args.all or channel.closed_at is None:
            yield _row(host, channel)


@VERBS.add("channel.show", One, route="GET /asks/{channel}", about="A question and its answer")
async def show(host: Host, args: One, caller: Caller) -> Rows:
    stored = await ChannelStore(host.store).get(args.channel)
    if stored is None:
        raise Refused(
            "not_found",
            f"there is no channel {args.channel[:MAX_QUOTED_CHARS]!r}: a record is deleted "
            "seven days after the channel closes; `crewlet channel ls --all` lists the stored ones",
        )
    channel = stored.channel
    fields = msgspec.to_builtins(channel)
    hidden = ("answer_row", "reply", "trace", "state", "asker", "target")
    yield {**_row(host, channel), **{k: v for k, v in fields.items() if k not in hidden}}


@VERBS.add(
    "seat.requests",
    OfWork,
    route="GET /seats/{handle}/requests",
    about="The requests to people that a conversation or a task waits on, also colleagues'",
    row=AwaitedRequest,
)
async def requests(host: Host, args: OfWork, caller: Caller) -> Rows:
    agent_of(host.company(), args.handle)
    if bool(args.conversation) == bool(args.event_id):
        raise Refused("bad_args", "give either `conversation` or `event_id`", exit=2)
    for row in await awaited_requests(host, args.handle, args.conversation, args.event_id):
        yield row


@VERBS.add("ask", Ask, as_turn=lambda args: args.turn, counts_as="harmless")
async def ask(host: Host, args: Ask, caller: Caller) -> Rows:
    """Ask another seat on behalf of a turn whose handler is a separate process."""
    agent_of(host.company(), args.handle)
    context = host.turns.context_of(args.turn)
    if context is None:
        raise Refused(
            "no_turn",
            f"no turn {args.turn[:MAX_QUOTED_CHARS]!r} runs on {host.node_id}: only a running turn "
            "can ask, and only on its own node",
        )
    try:
        asked = await context.ask(args.handle, args.brief)
    except AskRefused as refusal:
        raise Refused(refusal.code, str(refusal)) from None
    yield {"handle": args.handle, "note": asked.answer}


def _row(host: Host, channel: Channel) -> dict[str, Any]:
    quiet = host.clock.now() - channel.quiet_since
    return {
        "channel": channel.id,
        "state": channel.state,
        "asker": channel.asker,
        "target": channel.target,
        "messages": channel.count,
        "depth": channel.depth,
        "quiet_s": round(max(0.0, quiet.total_seconds()), 3),
        "closed_by": channel.closed_by if channel.closed_at else "",
        "reason": channel.reason,
    }
