"""`crewlet data`: read, change, import and export the shared tables."""

import codecs
import sys
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from random import SystemRandom
from typing import TYPE_CHECKING, Any, BinaryIO, Final

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import FAILED, REFUSED, USAGE, Failed
from crewlet.cli.common.groups import OrderedGroup
from crewlet.cli.common.options import encoding_option, examples
from crewlet.cli.common.output import Output, encode, note
from crewlet.cli.common.state import Json, StateCall, read_options, write_options
from crewlet.cli.common.table import Column, columns_of
from crewlet.cli.common.terminal import visible, visible_lines
from crewlet.cli.knowledge.artifact import confirm_deletion
from crewlet.cli.knowledge.page_options import given
from crewlet.common import disk
from crewlet.common.wording import counted

if TYPE_CHECKING:
    from crewlet.cli.knowledge.import_review import ImportReview
    from crewlet.features.artifacts.tables.reading import Sheet

KINDS: Final = ("text", "integer", "number", "boolean", "date")
ALL_ROWS: Final = 10_000

STORES: Final = columns_of(
    "store row_count:rows changed by columns", free="columns", spare="by changed"
)

store_argument = click.argument("store")
where_option = click.option(
    "-w",
    "--where",
    metavar="CONDITION",
    multiple=True,
    help="Such as status=open, 'score>=3' or name~part; all must hold.",
)
order_option = click.option("--order", metavar="COLUMN", help="With -COLUMN the largest first.")
type_option = click.option(
    "--type",
    "types",
    metavar="COLUMN=TYPE",
    multiple=True,
    help=f"The type of a new column: {', '.join(KINDS)}.",
)


def _pairs(texts: Sequence[str]) -> dict[str, str]:
    if wrong := [text for text in texts if "=" not in text]:
        raise Failed(f"{wrong[0]!r} has no `=`; write COLUMN=VALUE", USAGE)
    return dict(text.split("=", 1) for text in texts)


def _types(texts: Sequence[str]) -> dict[str, Any]:
    types = _pairs(texts)
    if wrong := [kind for kind in types.values() if kind not in KINDS]:
        raise Failed(f"{wrong[0]!r} is not a type; there are: {', '.join(KINDS)}", USAGE)
    return types


def _described(columns: Json) -> str:
    return ", ".join(f"{name} ({kind})" for name, kind in columns.items())


def _selected(call: StateCall, args: Json, limit: int = ALL_ROWS) -> Json:
    """Return the last page's reply with the rows of all pages."""
    first = reply = call("data.get", {**args, "limit": limit})
    rows = reply["rows"]
    while reply["next"] is not None and len(rows) < limit:
        reply = call("data.get", {**args, "limit": limit - len(rows), "after": reply["next"]})
        rows += reply["rows"]
    if reply["version"] != first["version"]:
        note("the store changed while it was read, so the rows are not of one instant")
    return {**reply, "rows": rows}


@click.command("ls", epilog=examples("data ls"))
@read_options
def ls(call: StateCall, out: Output) -> None:
    """List the stores with their columns."""
    stores = call("data.ls")["stores"]
    for one in stores if out.format == "table" else ():
        one.update(columns=_described(one["columns"]), changed=f"{one['changed'][:19]}Z")
    out.rows(map(encode, stores), STORES)


@click.command(
    "get",
    epilog=examples(
        "data get leads -w 'score>=3' --order -score", "data get leads --count-by city"
    ),
)
@store_argument
@where_option
@order_option
@click.option("-n", "--limit", type=click.IntRange(1, ALL_ROWS), help="Show at most this many.")
@click.option("--count-by", metavar="COLUMN", help="Count the rows for each value instead.")
@read_options
def get(call: StateCall, out: Output, limit: int | None, **args: Any) -> None:
    """Print the rows of a store."""
    reply = _selected(call, given(args), limit or ALL_ROWS)
    if args["count_by"]:
        out.rows(map(encode, reply["counts"]), columns_of("value count", free="value"))
        return
    rows = reply["rows"]
    names = list(reply["columns"])
    columns = [Column("id", "id"), *(Column(f"c{n}", visible(one)) for n, one in enumerate(names))]
    if any("claimed_by" in row for row in rows):
        columns += columns_of("claimed_by")
    for row in rows if out.format == "table" else ():
        row.update({f"c{n}": row["values"].get(name) for n, name in enumerate(names)})
    out.rows(map(encode, rows), columns)


@click.command(
    "put",
    epilog=examples(
        "data put leads name=Acme score=3 --type name=text --type score=integer",
        "data put leads --id 7 status=done --release",
    ),
)
@store_argument
@click.argument("values", nargs=-1, metavar="[COLUMN=VALUE]...")
@click.option("--id", metavar="ID", help="Change or create this row, instead of adding one.")
@type_option
@click.option("--release", is_flag=True, help="End the row's claim first.")
@write_options
def put(call: StateCall, out: Output, store: str, id: str | None, **args: Any) -> None:
    """Add or change a row. An empty value clears its cell; --type creates the store."""
    values = _pairs(args["values"])
    ops = list[Json]()
    if args["release"]:
        if not id:
            raise Failed("--release needs --id", USAGE)
        ops.append({"release": id})
    if values:
        ops.append({"set": id, "values": values} if id else {"append": values})
    if not ops and not args["types"]:
        raise Failed("give COLUMN=VALUE, --type or --release", USAGE)
    reply = call("data.put", {"store": store, "ops": ops, "columns": _types(args["types"])})
    reply["id"] = next(iter(reply.get("ids", ())), id)
    out.written(reply, columns_of("store id row_count:rows outcome"))


@click.command("rm", epilog=examples("data rm leads 7 8"))
@store_argument
@click.argument("ids", nargs=-1, required=True)
@write_options
def rm(call: StateCall, out: Output, store: str, ids: tuple[str, ...]) -> None:
    """Delete rows by their ids."""
    reply = call("data.put", {"store": store, "ops": [{"delete": id} for id in ids]})
    out.written(reply, columns_of("store row_count:rows outcome"))


@click.command("drop", epilog=examples("data drop leads --yes"))
@store_argument
@click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation.")
@write_options
def drop(call: StateCall, out: Output, store: str, yes: bool) -> None:
    """Delete a store with all its rows, for good."""
    if not yes:
        confirm_deletion(f"{store} with all its rows")
    out.written(call("data.drop", {"store": store}), columns_of("store row_count:rows outcome"))


@click.command(
    "import",
    epilog=examples("data import leads leads.csv", "data import leads crm.csv --key Email -n"),
)
@store_argument
@click.argument("file", type=click.File("rb"))
@click.option("--key", metavar="COLUMN", help="The column with the rows' ids. Default: id.")
@click.option("--no-key", is_flag=True, help="Add every row under a new id.")
@type_option
@click.option("--delimiter", metavar="CHAR", help="Between cells; `tab` for a tab.")
@click.option("--header-line", type=click.IntRange(1), metavar="N", help="The header's line.")
@click.option("--decimal", type=click.Choice(".,"), help="The decimal mark.")
@click.option("--dates", type=click.Choice(("dmy", "mdy")), help="How to read 01/02/2027.")
@encoding_option
@click.option("-n", "--dry-run", is_flag=True, help="Print the rows as read; write nothing.")
@click.option("-y", "--yes", is_flag=True, help="Do not ask before rows are overwritten.")
@write_options
def import_file(
    call: StateCall,
    out: Output,
    store: str,
    file: BinaryIO,
    dry_run: bool,
    yes: bool,
    **options: Any,
) -> None:
    """Add or update rows from a CSV or JSON lines file.

    The delimiter and the types of new columns are recognised. The whole file is
    checked before the first row is written. In a terminal, it asks before
    it overwrites cells. `-` is standard input."""
    from crewlet.cli.knowledge.import_review import ImportReview, summary_of
    from crewlet.features.artifacts.tables import importing

    present = summary_of(call, store)
    sheet = _sheet(file, present["columns"], given(options))
    review = ImportReview(call, store, sheet, present)
    for line in (*sheet.notes, f"columns: {_described(sheet.columns)}"):
        note(visible(line))
    review.warn()
    if dry_run:
        Output("jsonl").rows((encode({"id": r.id or None, **r.values}) for r in sheet.rows), ())
        return
    why = importing.lack_of_room(sheet, store, present["row_count"])
    if why and "op_id" not in call.options:
        raise Failed(f"{why}\nnothing was imported", REFUSED)
    asks = not yes and sys.stdin.isatty()
    if asks:
        review.confirm()
    reply = _write_rows(call, store, sheet, review if asks else None)
    reply = {name: reply.get(name) for name in ("store", "row_count", "outcome", "position")}
    columns = columns_of("store imported row_count:rows outcome")
    out.written({**reply, "imported": len(sheet.rows)}, columns)


def _sheet(file: BinaryIO, present: Json, options: Json) -> Sheet:
    """Parse the file to import. `present` has the types of the store's existing columns."""
    from crewlet.features.artifacts.tables.reading import (
        MAX_FILE_BYTES,
        NO_KEY,
        Options,
        read_sheet,
    )
    from crewlet.storage.statelog.domain import Rejected

    known = {**present, **_types(options.pop("types"))}
    if options.pop("no_key"):
        options["key"] = NO_KEY
    if options.get("delimiter") in ("tab", "\\t"):
        options["delimiter"] = "\t"
    if len(delimiter := options.get("delimiter", ",")) != 1 or delimiter in '"\r\n':
        raise Failed("--delimiter takes one character, or `tab`", USAGE)
    try:
        return read_sheet(file.read(MAX_FILE_BYTES + 1), Options(known=known, **options))
    except Rejected as error:
        raise Failed(f"{file.name}: {error}\nnothing was imported", USAGE) from None


def _write_rows(call: StateCall, store: str, sheet: Sheet, review: ImportReview | None) -> Json:
    """Write the sheet's rows in batches, and return the last reply.

    Each batch's operation id derives from one id, so a repeat with `--op-id` adds no row twice.
    The `review` writes the rows that have an id, which a repeat only sets again.
    """
    from crewlet.features.artifacts.tables.importing import batches, sets_rows
    from crewlet.storage.statelog.operation_id import new_op_id

    op_id = str(call.options.get("op_id") or new_op_id(datetime.now(UTC), SystemRandom()))
    done = 0
    reply = {}
    for number, ops in enumerate(batches(sheet)):
        step = replace(call, options={"op_id": f"{op_id.partition('.')[0]}.{number}"})
        write = {"store": store, "ops": ops, "columns": sheet.columns}
        try:
            reply = review.put(write) if review and sets_rows(ops) else step("data.put", write)
        except Failed as error:
            if not done:
                raise
            progress = f"{done} of {len(sheet.rows)} rows are imported; --op-id {op_id} resumes"
            raise Failed(f"{str(error).splitlines()[0]}\n{progress}", error.code) from None
        done += len(ops)
        if done < len(sheet.rows) and sys.stderr.isatty():
            note(f"{done} of {counted(len(sheet.rows), 'row')}")
    return reply


@click.command(
    "export", epilog=examples("data export leads leads.csv", "data export leads --format jsonl")
)
@store_argument
@click.argument("file", required=False, type=click.Path(dir_okay=False, path_type=Path))
@click.option("--format", "form", type=click.Choice(("csv", "jsonl")), help="Default: by FILE.")
@where_option
@order_option
@read_options
def export(call: StateCall, out: Output, file: Path | None, form: str | None, **args: Any) -> None:
    """Write a store as CSV or JSON lines, to FILE or to standard output."""
    from crewlet.features.artifacts.tables.writing import as_csv, as_json_lines

    reply = _selected(call, given(args))
    by_name = file is not None and file.suffix.lower() in (".jsonl", ".ndjson", ".json")
    as_lines = form == "jsonl" or (form is None and (by_name or out.format != "table"))
    rows = [(row["id"], row["values"]) for row in reply["rows"]]
    data = (as_json_lines if as_lines else as_csv)(reply["columns"], rows)
    if file is not None and str(file) != "-":
        try:  # without the mark, Excel reads the file in the system's code page
            file.write_bytes(data if as_lines else codecs.BOM_UTF8 + data)
            disk.flush_named(file)
        except OSError as error:
            raise Failed(f"{file} cannot be written: {error.strerror}", FAILED) from None
        note(f"wrote {counted(len(rows), 'row')} to {file}")
    elif sys.stdout.isatty():
        sink.write_text(visible_lines(data.decode().replace("\r\n", "\n")))
    else:
        sink.write(data)


data = OrderedGroup(
    "data",
    help="Tables that agents and people fill together.",
    short_help="Tables that agents and people fill together.",
    commands=[ls, get, put, rm, import_file, export, drop],
)
