"""Begins the erasure of a conversation, shows what one would do, and waits for its result.

service.py carries the erasure out.
"""

import asyncio
from typing import Final

from msgspec import structs

from actors.machines.retry_policy import Backoff
from crewlet.broker.erasing import SupportsErasure
from crewlet.broker.queue.decode import CHAT
from crewlet.common.task_arguments import check_conversation
from crewlet.common.task_status import Erasure
from crewlet.common.wording import argument
from crewlet.errors import NodeRefused
from crewlet.events.ids import new_token
from crewlet.node.erasure.host import ErasureHost
from crewlet.node.erasure.row import ROWS, ErasureStore, Progress, key_of
from crewlet.node.erasure.survey import Search, Survey
from crewlet.sources.native import TRACKER
from crewlet.storage.event_store.scope import Scope

POLL_S: Final = 0.05
LONGEST_POLL_S: Final = 0.5
"""The pause between two reads of a caller grows to this, so that many callers slow no turn."""


def key_of_chat(conversation: str) -> str:
    """Return the stored name for a chat that a caller has named.

    Raises NodeRefused for an invalid name, and for an item's conversation.
    """
    check_conversation(conversation)
    if conversation.startswith(f"{TRACKER}:"):
        purge = f"`crewlet work purge {argument(conversation.partition(':')[2])}`"
        raise NodeRefused(f"{conversation} is the conversation of an item: {purge} erases both")
    return CHAT + conversation.removeprefix(CHAT)


async def dry_run(host: ErasureHost, handle: str, conversation: str) -> Erasure:
    """Say what an erasure would remove and keep, and change nothing.

    Of the files that nodes would keep, it lists only this node's.
    """
    search = Search(host, _broker_of(host))
    scope = Scope(handle, conversation, host.tasks.clock.now())
    survey = Survey(host, scope)
    await survey.find_waiting()
    await search.find([survey])
    kept = await survey.kept()
    for eraser in host.erasers():
        kept += await eraser.kept_here(scope)
    row = Progress(id="", handle=handle, conversation=conversation, at=scope.at)
    result = row.counting(scope).with_kept(kept).result(alive=())
    return structs.replace(result, state="dry_run", searched=survey.searched)


async def begin(host: ErasureHost, handle: str, conversation: str, by: str) -> str:
    """Store a new erasure, and return its id.

    `by` names the caller. An empty `handle` means the conversation at every seat. If an erasure of
    this conversation is not done yet, that one starts over and keeps its id.
    """
    _broker_of(host)
    async with host.pace.step_alone():
        return await _store_request(host, handle, conversation, by)


async def _store_request(host: ErasureHost, handle: str, conversation: str, by: str) -> str:
    store = host.tasks.store
    survey = Survey(host, Scope(handle, conversation, host.tasks.clock.now()))
    await survey.find_waiting()
    key = key_of(handle, conversation)
    leader = await host.indexer.leader()
    while True:
        stored = await ROWS.read(store, key)
        row = Progress(id=new_token(), handle=handle, conversation=conversation, at=survey.scope.at)
        if stored is not None and stored.value.stage != "done":
            row = stored.value.asked_again(row.at)
        # The ids found so far are stored in pages, which the row then names.
        pages = await ErasureStore(store).store_parts(row.id, survey.scope.parts)
        row = structs.replace(row, by=by, leader=leader, pages=row.pages + pages)
        if not row.tasks:  # a repeat keeps the counts of the earlier, fuller search
            row = row.counting(survey.scope)
        if await ROWS.try_write(store, key, row, stored.revision if stored else 0):
            return row.id


async def follow(
    host: ErasureHost, handle: str, conversation: str, id: str, within_s: float
) -> Erasure:
    """Wait until each running node has applied the erasure `id`, and return its state.

    After `within_s` it returns the state so far. Raises NodeRefused if the result is no longer
    kept.
    """
    clock = host.tasks.clock
    deadline = clock.monotonic() + within_s
    pauses = Backoff(POLL_S, LONGEST_POLL_S).waits()
    while True:
        row = await ROWS.get(host.tasks.store, key_of(handle, conversation))
        if row is None or row.id != id:
            raise NodeRefused(f"the erasure {id[:32]!r} has ended, and its result is not kept")
        result = row.result(await host.alive())
        if result.state != "running" or clock.monotonic() >= deadline:
            return result
        await asyncio.sleep(min(next(pauses), deadline - clock.monotonic()))


def _broker_of(host: ErasureHost) -> SupportsErasure:
    """Return the node's broker. Raises NodeRefused if it cannot erase."""
    broker = host.tasks.broker
    if not isinstance(broker, SupportsErasure):
        raise NodeRefused("this node's broker cannot delete single messages, so it erases nothing")
    return broker
