"""The verbs behind `crewlet automerge KEY` and `crewlet refuse KEY`, and two that read them.

`automerge` is an approval in advance: the item's work merges when it passes its check. A refusal
holds the work until a later approval. Both can be given before there is any work, and cover the
item's parts.
"""

from typing import TYPE_CHECKING, Final, Literal

from msgspec import Struct
from msgspec.structs import replace

from actors.admin import Caller, Refused
from crewlet.features.landing.checks.consent.service import ConsentService
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.landing import new_landing
from crewlet.features.landing.checks.people.items import CLOSED
from crewlet.features.landing.checks.recording.messages import person_named
from crewlet.framework.domains.calls import author_of
from crewlet.framework.domains.verbs import refused
from crewlet.framework.feature import Host
from crewlet.framework.merge_states import merge_states_among
from crewlet.framework.operation import ACT, Done, Rows, Verbs, agent_of
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.refusals import LogRefusal

if TYPE_CHECKING:
    from crewlet.features.work.tracker.results import Detail

VERBS: Final = Verbs[Host]()


class OfItem(Struct, frozen=True, forbid_unknown_fields=True):
    key: str


class Automerge(Struct, frozen=True, forbid_unknown_fields=True):
    """With `off`, it ends each `automerge` that covers the item so far, and `auto` asks too."""

    key: str
    off: bool = False


class ItemConsent(Struct, frozen=True, kw_only=True):
    """What people have decided in advance about an item's work.

    - `automerge` is the name of the person who has set automerge, or '' if it is not in force.
    - `refused_by` are the people who have refused the work, and not taken that back.
    - `may_merge`: the item is open, and at least one seat has `workspace.merge` on.
    """

    key: str
    automerge: str
    refused_by: tuple[str, ...]
    may_merge: bool


class AutomergeQuery(Struct, frozen=True, forbid_unknown_fields=True):
    """`conversation` is `tracker:KEY`, or one of the seat `handle` such as `chat:NAME`."""

    conversation: str
    handle: str = ""


class AutomergeIn(Struct, frozen=True):
    """`automerge` is the name of the person who has set it, or '' if it is not in force.

    `others` are the people whose words or no the caller's `automerge` would not end.
    """

    automerge: str
    others: tuple[str, ...] = ()


def _item_key(args: OfItem | Automerge) -> str:
    return args.key


@VERBS.add(
    "workspace.automerge",
    Automerge,
    target=_item_key,
    people_only=True,
    route=ACT,
    about="Let an item's work merge when it passes, despite what you have written so far",
    row=Done,
    counts_as="recorded",
)
async def automerge(host: Host, args: Automerge, caller: Caller) -> Rows:
    consents = _consent_service(host)
    try:
        item = await _read_unless_closed(consents, args.key)
        if args.off:
            await consents.recorder.record_on_item(item.id, _act_of_caller(host, "off", caller))
            note = f"automerge is off: only a later yes merges {item.key} or its parts"
        else:
            # `giver` returns the caller with their rights, or raises Refused if they lack those.
            await consents.automerge_item(item.key, await consents.giver(caller, key=item.key))
            note = await _describe_outcome(host, item)
    except LogRefusal as error:
        raise refused(error) from None
    yield Done(target=item.key, node=host.node_id, changed=True, note=note)


@VERBS.add(
    "workspace.refuse",
    OfItem,
    target=_item_key,
    people_only=True,
    route=ACT,
    about="Say no to an item's work and that of its parts, also before there is any",
    row=Done,
    counts_as="recorded",
)
async def refuse(host: Host, args: OfItem, caller: Caller) -> Rows:
    consents = _consent_service(host)
    try:
        item = await _read_unless_closed(consents, args.key)
    except LogRefusal as error:
        raise refused(error) from None
    await consents.recorder.record_on_item(item.id, _act_of_caller(host, "no", caller))
    note = "refused: only a later yes merges its work, or that of its parts"
    yield Done(target=item.key, node=host.node_id, changed=True, note=note)


@VERBS.add(
    "workspace.consent",
    OfItem,
    route="GET /work/{key}/consent",
    about="Who has set automerge for an item's work, and who has refused it",
    row=ItemConsent,
)
async def consent(host: Host, args: OfItem, caller: Caller) -> Rows:
    # Imported here, so that loading this module does not load the tracker.
    from crewlet.features.landing.checks.consent.outlook import consent_on

    try:
        item = await _consent_service(host).existing_item(args.key)
        current = await consent_on(host, item)
    except LogRefusal as error:
        raise refused(error) from None
    refused_by = tuple(dict.fromkeys(one.by for one in current.objections if one.effect == "no"))
    yield ItemConsent(
        key=item.key,
        automerge=current.automerge,
        refused_by=refused_by,
        may_merge=host.company().has_merges and item.state not in CLOSED,
    )


@VERBS.add(
    "workspace.automerge_in",
    AutomergeQuery,
    route="GET /automerge",
    about="Whose automerge a new text on an item or in a conversation would end",
    row=AutomergeIn,
)
async def automerge_in(host: Host, args: AutomergeQuery, caller: Caller) -> Rows:
    # Imported here, so that loading this module does not load the tracker.
    from crewlet.features.landing.checks.consent.outlook import consent_on
    from crewlet.features.landing.checks.lineage.reader import read_consent

    kind, _, key = args.conversation.partition(":")
    try:
        if kind == TRACKER:
            current = await consent_on(host, await _consent_service(host).existing_item(key))
        else:
            blank = replace(
                new_landing("", agent_of(host.company(), args.handle).handle, ""),
                chat=args.conversation,
            )
            current = await read_consent(host, blank, exact=False)
    except LogRefusal as error:
        raise refused(error) from None
    by = author_of(host.company(), caller)
    own = person_named(host.company(), by.seat or by.name)
    others = (one.by for one in current.objections if one.by != own and one.effect != "brake")
    yield AutomergeIn(current.automerge, tuple(dict.fromkeys(others)))


def _consent_service(host: Host) -> ConsentService:
    """Return the node's service that stores people's refusals and `automerge`."""
    service = host.find(ConsentService)
    assert service is not None
    return service


async def _read_unless_closed(consents: ConsentService, key: str) -> Detail:
    """Read the item. Raises Refused if there is none, or if it is closed."""
    item = await consents.existing_item(key)
    if item.state in CLOSED:
        raise Refused("not_so", f"{item.key} is {item.state}; reopen it first")
    return item


def _act_of_caller(host: Host, effect: Literal["no", "off"], caller: Caller) -> Act:
    """Return the record of the caller's refusal (`no`), or of their ending of `automerge` (`off`).

    Neither needs an approver's rights: any operator may hold work back, as they can with a comment.
    """
    author = author_of(host.company(), caller)
    name = person_named(host.company(), author.seat or author.name)
    operation = "workspace.refuse" if effect == "no" else "workspace.automerge"
    return Act(effect=effect, by=name, at=host.clock.now(), operation=operation)


async def _describe_outcome(host: Host, item: Detail) -> str:
    """Return a line that says whether the item's work will now merge by itself, or why not."""
    states = merge_states_among(host.provided())
    merge_state = (await states.of([item.key])).get(item.key) if states else None
    if merge_state is not None and merge_state.state != "merges":
        return f"automerge is set, but the node still asks you. {merge_state.detail}"
    return "automerge is set: its work, and that of its parts without a hold, merges when it passes"
