"""Records on an open item that a person's message has named the item's key.

"Do not merge ENG-4" must stop the merge of ENG-4, whichever agent it is sent to. So the message
becomes an `Act` on that item, which is read before a merge like a comment there. The act is stored
before the message is published, because the seat that gets the message may be busy or paused until
after the merge.

Keys in the tracker's own texts need no record: lineage/reader.py finds them there.
"""

from collections.abc import Awaitable, Mapping
from typing import Final

from msgspec.structs import replace

from crewlet import topics
from crewlet.company import Company
from crewlet.events import Event, types
from crewlet.features.approvals.grammar import named_keys, refused_keys
from crewlet.features.approvals.names import own_names_in
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.recording.messages import acts_in
from crewlet.features.landing.checks.recording.recorder import Recorder
from crewlet.features.landing.checks.storage.acts import ON_ITEMS, key_of
from crewlet.features.landing.checks.storage.texts import Text, keep_text
from crewlet.features.work.tracker.lookup import read_item
from crewlet.framework.feature import Host
from crewlet.inbound.acts import act_of
from crewlet.sources.native import is_native

MENTION: Final = "mention"
"""The `operation` of such an act."""


def keys_in(event: Event, seat: str, company: Company) -> dict[str, bool]:
    """Map each key that a person with a role names in a message to whether they refuse it."""
    if event.type == types.TASK_ASSIGNED:
        if event.value("by_machine", bool, False) or event.value("outsider", bool, False):
            return {}
        text = event.value("text", str, "")
        return keys_of(text, company, is_yes=event.value("automerge", bool, False))
    act = None if is_native(event.source) else act_of(event, company, if_said=True)
    if act is None or not act.person:
        return {}
    names = own_names_in(event, act.said, company, seat)
    named = dict.fromkeys(named_keys(act.said, company.projects, names), False)
    return named | dict.fromkeys(refused_keys(act.said, company.projects), True)


def keys_of(text: str, company: Company, *, is_yes: bool = False) -> dict[str, bool]:
    """Like `keys_in`, for a command's text.

    With `is_yes`, the command gives `automerge`. Then only the keys that it refuses are returned,
    because any other mention would count as an objection too.
    """
    named = dict.fromkeys(() if is_yes else named_keys(text, company.projects), False)
    return named | dict.fromkeys(refused_keys(text, company.projects), True)


async def record_on_named(
    host: Host,
    keys: Mapping[str, bool],
    act: Act,
    text: str = "",
    *,
    once: bool = False,
    by_anyone: bool = False,
) -> None:
    """Store the act on each open item among `keys`. Raises LogRefusal and StoreUnavailable.

    `text` is the whole text of a post on a forge. With `once`, an item that has this person's act
    with this text from this thread gets no second one. With `by_anyone`, any person's will do.
    """
    recorder = host.find(Recorder)
    for index, (key, is_no) in enumerate(keys.items()):
        # The first read brings this node's copy of the tracker up to date, so others may be stale.
        item = await read_item(host.state_logs, key, stale=index > 0)
        if recorder and item and item.state not in ("done", "dropped"):
            text_key = text and await keep_text(host.store, item.id, Text(item.key, text))
            row = await ON_ITEMS.get(host.store, key_of(item.id)) if once else None
            known = (one for one in (row.acts if row else ()) if by_anyone or one.by == act.by)
            if text_key and (act.thread, text_key) in {(one.thread, one.text_key) for one in known}:
                continue
            # "words" is the effect of an ordinary comment. It voids an earlier approval too.
            mention = replace(act, effect="no" if is_no else "words", operation=MENTION)
            await recorder.record_on_item(item.id, replace(mention, text_key=text_key))


def before_publish(host: Host, topic: str, event: Event) -> Awaitable[None] | None:
    """Return an awaitable that records the message on the items that it names, or None."""
    company = host.company()
    if (
        event.type not in (types.TASK_ASSIGNED, types.EXTERNAL_NOTIFICATION)
        or not company.has_merges
    ):
        return None
    seat = topics.handle_of(topic)
    if not (seat and (keys := keys_in(event, seat, company))):
        return None
    acts = acts_in(event, seat, company)  # a schedule's message has none
    return record_on_named(host, keys, acts[0]) if acts else None
