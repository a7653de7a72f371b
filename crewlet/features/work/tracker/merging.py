"""Adds to the items that a person lists or opens whether their work will merge by itself."""

from collections.abc import Sequence

from msgspec.structs import replace

from crewlet.features.work.tracker import operations
from crewlet.features.work.tracker.items import OPEN_STATES
from crewlet.features.work.tracker.queries import ListItems, Show
from crewlet.features.work.tracker.results import Detail, Listing, Summary
from crewlet.framework.domains.parts import LogAccess
from crewlet.framework.merge_states import merge_states_among
from crewlet.storage.statelog.answers import Answer


async def list_items(access: LogAccess, args: ListItems) -> Answer[Listing]:
    answer = await operations.list_items(access, args)
    items = await _with_states(access, answer.value.items)
    return replace(answer, value=replace(answer.value, items=items))


async def show(access: LogAccess, args: Show) -> Answer[Detail]:
    answer = await operations.show(access, args)
    (item,) = await _with_states(access, [answer.value])
    return replace(answer, value=item)


async def _with_states[T: Summary](access: LogAccess, items: Sequence[T]) -> list[T]:
    keys = [item.key for item in items if item.state in OPEN_STATES]
    source = merge_states_among(access.provided)
    states = await source.of(keys) if source and keys else {}
    return [replace(one, merge=states[one.key]) if one.key in states else one for one in items]
