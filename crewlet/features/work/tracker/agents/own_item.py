"""Limits a turn's tracker tools to its own item and that item's parts, if a stranger wrote it.

Otherwise the stranger's text could make the agent read or change any other item.
"""

from collections.abc import Iterator
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from crewlet.features.work.tracker.arguments import Create, ListEdit, Update
from crewlet.features.work.tracker.lookup import read_item, strangers_copy
from crewlet.features.work.tracker.queries import ListItems
from crewlet.framework.domains.parts import LogAccess, Run
from crewlet.storage.statelog.answers import Answer, Written
from crewlet.storage.statelog.domain import Rejected


def confined(run: Run) -> Run:
    """Wrap a tracker tool so that it refuses items outside `access.only_item` and its parts.

    An item that does not exist gets the same refusal, so the error reveals nothing about other
    items.
    """

    async def checked(access: LogAccess, args: Any) -> Answer[Any] | Written:
        if not access.only_item:
            return await run(access, args)
        own = await strangers_copy(access.service, access.only_item) or access.only_item
        if isinstance(args, ListItems):
            args = replace(args, parent=args.parent or own)
        for key in _keys_in_call(args):
            if not (key and await _is_within(access, key, own)):
                raise Rejected(
                    "own_item_only",
                    f"{own} has a stranger's words, so this turn reaches only it and its parts; "
                    f'file a new item with parent "{own}". An operator can open all items with '
                    "`work_tools`",
                )
        return await run(access, args)

    return checked


def _keys_in_call(args: Any) -> Iterator[str | None]:
    """Yield each item key that a call names.

    For a call that would create an item without a parent, or remove a parent, yield None. Such an
    item would be outside the turn's own, so the caller refuses it.
    """
    if isinstance(args, ListItems | Create):
        yield args.parent
    else:
        yield args.key
    if isinstance(args, Create):
        yield from args.blocked_by
    if isinstance(args, Update):
        if args.parent is not UNSET:
            yield args.parent
        if isinstance(edit := args.blocked_by, ListEdit):
            yield from (*edit.add, *edit.remove, *(edit.set or ()))


async def _is_within(access: LogAccess, key: str, goal: str) -> bool:
    """Whether the item `key` is `goal`, or a part of it at any depth.

    Ids are compared, because an item that was moved has several keys.
    """
    goal_item = await read_item(access.service, goal, stale=True)
    item = await read_item(access.service, key)
    while goal_item and item and item.id != goal_item.id and item.parent:
        item = await read_item(access.service, item.parent.key)
    return goal_item is not None and item is not None and item.id == goal_item.id
