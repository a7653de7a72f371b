"""Lets a person delete a stored row that cannot be decoded, to end the alarm `row_unreadable`.

It is the last resort, and refuses any row that can be read.
"""

from contextlib import suppress
from typing import Final

from msgspec import Struct

from actors.admin import Caller, Refused
from crewlet.broker.coordination.store import delete_unchanged
from crewlet.broker.coordination.unreadable import still_unreadable
from crewlet.framework.feature import Host
from crewlet.framework.operation import Rows, Verbs

VERBS: Final = Verbs[Host]()


class DropRow(Struct, frozen=True, forbid_unknown_fields=True):
    row: str
    """`BUCKET/KEY`, as the alarm names it."""


@VERBS.add(
    "alarms.drop_row", DropRow, target=lambda args: args.row, people_only=True, counts_as="harmless"
)
async def drop_row(host: Host, args: DropRow, caller: Caller) -> Rows:
    name, _, key = args.row.partition("/")
    for table in host.tables():
        entry = None
        if table.bucket.name == name and table.key_in(key) is not None:
            with suppress(ValueError):  # no row can have that key
                entry = await host.store.get(table.bucket, key)
        if entry is None:
            continue
        # Decode the row only so that this node notes a failure, which `still_unreadable` then
        # lists. The alarm may have come from another node.
        table.if_readable(host.store, entry)
        if args.row in await still_unreadable(host.store):
            await delete_unchanged(host.store, table.bucket, key, entry.revision)
            yield args
            return
    raise Refused("not_found", f"{args.row[:200]!r} is no unreadable row; see `crewlet alarms`")
