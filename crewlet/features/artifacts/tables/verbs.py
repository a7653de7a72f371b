"""The verbs, REST routes and tools of stores.

A store is a small table that agents and people share.
"""

from collections.abc import Mapping
from typing import Any, Final

from msgspec import structs

from crewlet.features.artifacts.tables import domain, files, questions
from crewlet.features.artifacts.tables.arguments import (
    Arguments,
    DataQuery,
    DataWrite,
    Name,
    OfStore,
    Select,
    Selection,
    Where,
)
from crewlet.features.artifacts.tables.columns import MAX_WRITE_BYTES, store_name
from crewlet.features.artifacts.tables.conditions import separated
from crewlet.features.artifacts.tables.results import DataRows, StoreList
from crewlet.framework.domains.parts import DomainParts, DomainTool, LogAccess, Run
from crewlet.framework.operation import Operation
from crewlet.storage.statelog.answers import Answer, Written
from crewlet.storage.statelog.domain import Rejected

TOOL_BYTES: Final = 36 * 2**10
"""The rows in one answer of `data_query`. It leaves room for the columns within 64 KiB."""

MAX_CONDITIONS: Final = 20


class ToolQuery(Selection, frozen=True, kw_only=True):
    store: Name = ""
    where: Where = ()


async def _list(access: LogAccess, args: Arguments) -> Answer[StoreList]:
    return await access.read(questions.LIST, args)


async def _query(access: LogAccess, args: DataQuery | ToolQuery, **more: int) -> Answer[DataRows]:
    where = separated(args.where.splitlines() if isinstance(args.where, str) else args.where)
    if len(where) > MAX_CONDITIONS:
        raise Rejected("bad_where", f"a query has at most {MAX_CONDITIONS} conditions")
    own = {"store": store_name(args.store), "where": where}
    now_us = int(access.clock.now().timestamp() * 10**6)
    select = Select(**{**structs.asdict(args), **own, **more}, now_us=now_us)
    return await access.read(questions.SELECT, select)


async def _query_tool(access: LogAccess, args: ToolQuery) -> Answer[Any]:
    if not args.store:
        return await _list(access, Arguments())
    return await _query(access, args, max_bytes=TOOL_BYTES)


async def _write(access: LogAccess, args: DataWrite) -> Written:
    return await access.write(domain.WRITE, structs.replace(args, store=store_name(args.store)))


async def _drop(access: LogAccess, args: OfStore) -> Written:
    return await access.write(domain.DROP, OfStore(store=store_name(args.store)))


VERBS: Final[Mapping[str, Operation[Run]]] = {
    "data.ls": Operation(Arguments, _list, route="GET /data", about="The stores", row=StoreList),
    "data.get": Operation(
        DataQuery, _query, route="GET /data/{store}", about="The rows of a store", row=DataRows
    ),
    "data.put": Operation(
        DataWrite,
        _write,
        route="POST /data/{store}",
        about="Create a store, or change and claim its rows",
        body_bytes=6 * MAX_WRITE_BYTES,  # a client may write each byte as a JSON escape
        counts_as="harmless",
    ),
    "data.import": Operation(
        files.DataImport,
        files.import_file,
        route="POST /data/{store}/import",
        about="Add or update rows from a file",
        body_bytes=2 * files.MAX_IMPORT_BYTES,
        counts_as="harmless",
    ),
    "data.export": Operation(
        files.DataExport,
        files.export_file,
        route="GET /data/{store}/export",
        about="The rows of a store as CSV",
        row=files.Exported,
    ),
    "data.drop": Operation(
        OfStore,
        _drop,
        route="DELETE /data/{store}",
        about="Delete a store with all its rows",
        counts_as="harmless",
    ),
}

TOOLS: Final = (
    DomainTool(
        name="data_query",
        description='Read a shared table; without store, list them. where: ["status=open", '
        '"n>=3", "name~part", "empty="]. order: column or -column.',
        args=ToolQuery,
        run=_query_tool,
        offers={
            "store": "The table",
            "where": "All must hold",
            "order": "Sort by",
            "count_by": "A column to count rows by",
            "after": "The last result's next",
        },
    ),
    DomainTool(
        name="data_write",
        description="Change a shared table, all ops or none. Each op is {set: ID, values}, {add: "
        "ID, column, by}, {append: values}, {delete: ID}, {claim} or {release: ID}. claim "
        "reserves free rows for you. columns {name: text|integer|number|boolean|date} creates it.",
        args=DataWrite,
        run=_write,
        offers={"store": "The table", "ops": "The changes", "columns": "Of a new table"},
        writes=True,
    ),
)

PARTS: Final = DomainParts(domain=domain.ARTIFACT_DATA, verbs=VERBS, tools=TOOLS)
