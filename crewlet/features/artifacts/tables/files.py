"""The verbs that import a file into a store and export one, for callers without the CLI."""

import asyncio
import dataclasses
import hashlib
from random import SystemRandom
from typing import Annotated, Any, Final, Literal

import msgspec
from msgspec import Meta, Struct, structs

from crewlet.features.artifacts.tables import domain, importing, questions
from crewlet.features.artifacts.tables.arguments import (
    Arguments,
    DataOp,
    DataWrite,
    Name,
    OfStore,
    Select,
)
from crewlet.features.artifacts.tables.columns import MAX_ROWS, MAX_STORE_BYTES, store_name
from crewlet.features.artifacts.tables.conditions import separated
from crewlet.features.artifacts.tables.reading import NO_KEY, Options, Sheet, read_sheet
from crewlet.features.artifacts.tables.results import DataRows
from crewlet.features.artifacts.tables.spelling import DayOrder, Mark
from crewlet.features.artifacts.tables.writing import as_csv
from crewlet.framework.domains.parts import LogAccess
from crewlet.storage.statelog.answers import Answer, Written
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.operation_id import new_op_id

MAX_IMPORT_BYTES: Final = 4 * 2**20
"""The largest file that the verb imports. As base64 it still fits a message to another node."""

SHOWN_ROWS: Final = 5


class DataImport(OfStore, frozen=True, kw_only=True):
    """A CSV or JSON lines file, with the options of `crewlet data import`.

    With `is_new`, the import is refused if the store exists. A dry run answers the store's
    `version`. With that as `if_match`, no row is set once another write has changed the store."""

    base64: Annotated[bytes, Meta(max_length=MAX_IMPORT_BYTES)]
    key: Name = ""
    no_key: bool = False
    delimiter: Literal["", ",", ";", "\t", "|"] = ""
    header_line: Annotated[int, Meta(ge=0)] = 0
    decimal: Mark | None = None
    dates: DayOrder | None = None
    encoding: Name = "utf-8"
    is_new: bool = False
    dry_run: bool = False
    if_match: int | None = None


class DataExport(OfStore, frozen=True, kw_only=True):
    where: Annotated[str, Meta(max_length=4000)] = ""
    order: Name = ""


class Exported(Struct, frozen=True):
    csv: str
    row_count: int


async def _all_rows(
    access: LogAccess, store: str, where: str = "", order: str = ""
) -> Answer[DataRows]:
    # Each row repeats the names of its columns, so the answer is larger than the store.
    max_bytes = 100 * MAX_STORE_BYTES
    conditions = separated(where.splitlines())
    select = Select(store=store, where=conditions, order=order, limit=MAX_ROWS, max_bytes=max_bytes)
    return await access.read(questions.SELECT, select)


async def export_file(access: LogAccess, args: DataExport) -> Answer[Any]:
    """Return the matching rows of a table as CSV."""
    answer = await _all_rows(access, store_name(args.store), args.where, args.order)
    rows = [(row.id, row.values) for row in answer.value.rows]
    data = await asyncio.to_thread(as_csv, answer.value.columns, rows)
    return structs.replace(answer, value=Exported(data.decode(), len(rows)))


async def _sheet(
    access: LogAccess, store: str, args: DataImport
) -> tuple[Sheet, importing.Rows, int]:
    """Parse the file. Also return the stored rows that it overwrites, and the store's version."""
    stores = (await access.read(questions.LIST, Arguments())).value.stores
    existing = next((one for one in stores if one.store == store), None)
    options = Options(
        known=existing.columns if existing else {},
        key=NO_KEY if args.no_key else args.key,
        delimiter=args.delimiter,
        header_line=args.header_line,
        decimal=args.decimal,
        dates=args.dates,
        encoding=args.encoding,
    )
    sheet = await asyncio.to_thread(read_sheet, args.base64, options)
    stored_rows = {}
    if existing and any(row.id for row in sheet.rows):
        stored_rows = {row.id: row.values for row in (await _all_rows(access, store)).value.rows}
    importing.keep_stored_ids(sheet, stored_rows)
    # A write with the caller's operation id may be a repeat, and skips these checks. Its first
    # attempt may have created the table and added rows, which would then count twice.
    is_surely_first = args.dry_run or not access.op_id
    if existing and is_surely_first and args.is_new:
        raise Rejected("version_mismatch", f"there is a table {store} already")
    if (
        existing
        and is_surely_first
        and (why := importing.lack_of_room(sheet, store, existing.row_count))
    ):
        raise Rejected("too_many", why)
    return sheet, importing.overwritten(sheet, stored_rows), existing.version if existing else 0


async def import_file(access: LogAccess, args: DataImport) -> Written:
    """Import a file in several writes.

    Their operation ids all derive from one, so a repeat of the import adds no row twice.
    """
    store = store_name(args.store)
    sheet, overwritten, version = await _sheet(access, store, args)
    op_id = access.op_id or new_op_id(access.clock.now(), SystemRandom())
    summary = {"imported": len(sheet.rows), "columns": sheet.columns, "notes": sheet.notes}
    if args.dry_run:
        # The `listing` differs if other rows would be overwritten, or other values in them.
        listing = hashlib.sha256(msgspec.json.encode(overwritten)).hexdigest()[:16]
        summary |= {"first_rows": sheet.rows[:SHOWN_ROWS], "overwritten": len(overwritten)}
        summary |= {"version": version, "listing": listing}
        return Written(outcome="unchanged", position=None, op_id=op_id, result=summary)
    for number, ops in enumerate(importing.batches(sheet)):
        step = dataclasses.replace(access, op_id=f"{op_id.partition('.')[0]}.{number}")
        # Each write raises the version by one.
        is_guarded = args.if_match is not None and importing.sets_rows(ops)
        expected = (args.if_match or 0) + number if is_guarded else None
        write = DataWrite(
            store=store,
            ops=msgspec.convert(ops, tuple[DataOp, ...]),
            columns=sheet.columns,
            if_match=0 if args.is_new and number == 0 else expected,
        )
        written = await step.write(domain.WRITE, write)
        if written.outcome == "unknown":
            break
    return structs.replace(written, op_id=op_id, result={"store": store, **summary})
