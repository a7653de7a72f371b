"""Reads a CSV or JSON lines file as typed rows for a shared table. No I/O.

Nothing is guessed. A column gets a type only if all its cells have it. A file that can be read in
two ways, such as one whose only date is `1/2/2026`, is refused with the option that decides.
"""

import re
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from msgspec import MsgspecError, Struct, field, json, structs

from crewlet.common.text_files import OR_NAME_IT, NotText, decoded
from crewlet.features.artifacts.tables import columns as limits
from crewlet.features.artifacts.tables import spelling
from crewlet.features.artifacts.tables.columns import ID, KINDS, Cell, Columns, Kind, checked
from crewlet.features.artifacts.tables.csv_grid import BLANK, bad_file, read_grid
from crewlet.features.artifacts.tables.inference import Column, agreed, decimal_mark
from crewlet.features.artifacts.tables.spelling import DayOrder, Mark
from crewlet.storage.statelog.domain import Rejected

MAX_FILE_BYTES: Final = 128 * 2**20

ESCAPED: Final = re.compile(r"'*[=+\-@\t\r]")
"""A text that a spreadsheet could run as a formula. An export puts `'` before it."""

TYPED_NAME: Final = re.compile(rf"(.+):({'|'.join(KINDS)})")
"""A CSV heading that states its column's type, such as `price:number`."""

NO_KEY: Final = "\0"
"""The value of `Options.key` that takes no ids from the file, not even from a column `id`."""

_FENCED: Final = re.compile(r"```\w*(\r?\n.*\n)```", re.DOTALL)
"""A whole file inside a Markdown code fence, as in a copy from a chat."""

_COMMENTS: Final = r"(?:\s*(?:#|//)[^\n]*\n){0,20}\s*"
_JSON: Final = re.compile(_COMMENTS + r'(?:\[\s*)?\{\s*["}]')
"""The start of a JSON object or of an array of objects, after any comment lines."""

_BEFORE_ARRAY: Final = re.compile(_COMMENTS + r"(?=\[)")
_TOTAL: Final = re.compile(r"(grand )?(totals?|sum|summe|gesamt):?", re.IGNORECASE)
_WHOLE: Final = re.compile(r"(-?\d+)(?:[.,]00?)?")
"""A whole number, also if it is written as `1.0` or `1,00`."""

_NOT_TEXT: Final = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0", b"\x1f\x8b")
"""The first bytes of a ZIP file (such as .xlsx), an old Excel file and a gzip file."""


class Options(Struct, frozen=True, kw_only=True):
    """How to read a file.

    `known` has the column types that the table or the user has fixed. `key` names the column with
    the rows' ids. By default that is the column `id`, if there is one.
    """

    known: Columns = field(default_factory=dict)
    key: str = ""
    delimiter: str = ""
    header_line: int = 0
    decimal: Mark | None = None
    dates: DayOrder | None = None
    encoding: str = "utf-8"


class SheetRow(Struct):
    """One row of the file. If it has no id, the table gives it a new one."""

    line: int
    id: str = ""
    values: dict[str, Cell] = field(default_factory=dict)


class Sheet(Struct):
    """The columns and rows that were read from a CSV or JSON file.

    - `notes` are sentences that tell the user what was skipped or renamed.
    - `guessed_key` names a column such as `ID` that was taken for `id`, or is empty.
    - `respelled` maps an id such as `1` to what the file had, such as `1.0`.
    """

    columns: Columns = field(default_factory=dict)
    rows: list[SheetRow] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    guessed_key: str = ""
    respelled: dict[str, str] = field(default_factory=dict)


def read_sheet(data: bytes, options: Options) -> Sheet:
    """Read a file in either format. Raises Rejected, which names the line and the remedy."""
    sheet = Sheet()
    text = _text_of(data, options.encoding)
    if _JSON.match(text):
        _read_json(text, options, sheet)
    else:
        _read_csv(text, options, sheet)
    if len(sheet.rows) > limits.MAX_ROWS:
        raise Rejected("too_many", f"a store has at most {limits.MAX_ROWS} rows; the file has more")
    ids = [row.id for row in sheet.rows if row.id]
    if sheet.guessed_key and len(set(ids)) < len(ids):
        without_ids = read_sheet(data, structs.replace(options, key=NO_KEY))
        without_ids.notes.append(f"{sheet.guessed_key!r} repeats values, so each row gets a new id")
        return without_ids
    _respell_whole_ids(sheet, ids)
    line_of_id: dict[str, int] = {}
    for row in sheet.rows:
        if row.id and line_of_id.setdefault(row.id, row.line) != row.line:
            why = f"line {line_of_id[row.id]} also has the id {row.id!r}"
            raise bad_file(row.line, f"{why}; name a unique column with --key, or use --no-key")
        if row.id:
            _with_line_number(row.line, partial(limits.check_name, "a row's id", row.id))
        if len(json.encode(list(row.values.values()))) > limits.MAX_ROW_BYTES:
            raise bad_file(row.line, f"a row has at most {limits.MAX_ROW_BYTES // 2**10} KiB")
    return sheet


def _respell_whole_ids(sheet: Sheet, ids: Sequence[str]) -> None:
    """Turn ids such as `1.0` into `1`, because spreadsheets and pandas save them that way.

    This is done only if all ids are distinct whole numbers. Beside `1.1`, the id `1.0` stays.
    """
    whole = {id: found[1] for id in ids if (found := _WHOLE.fullmatch(id))}
    if len(set(whole.values())) == len(ids):
        sheet.respelled = {new: old for old, new in whole.items() if new != old}
        for row in sheet.rows:
            row.id = whole.get(row.id, "")


def _key_of(names: list[str], options: Options, sheet: Sheet) -> int | None:
    """Return the index of the column with the ids, or None.

    A name that differs only in letter case is accepted if there is no exact match.
    """
    wanted = options.key or ID
    if wanted in names:
        return names.index(wanted)
    name = next((one for one in names if one.casefold() == wanted.casefold()), None)
    if name is None and options.key not in ("", NO_KEY):
        raise Rejected("bad_file", f"--key names no column; there are: {', '.join(names)}")
    if name is None:
        return None
    if not options.key:
        # The table already has an ordinary column of that name, so its rows may have other ids.
        if ID in map(str.casefold, options.known):
            sheet.notes.append(f"{name!r} is a plain column here; --key {name} takes ids from it")
            return None
        sheet.guessed_key = name
    return names.index(name)


def _text_of(data: bytes, encoding: str) -> str:
    """Decode a file, and remove a Markdown code fence around the whole of it. Raises Rejected."""
    if data.startswith(_NOT_TEXT):
        raise Rejected("bad_file", "this is a workbook or an archive; save the sheet as CSV")
    if len(data) > MAX_FILE_BYTES:
        raise Rejected("too_large", f"a file to import has at most {MAX_FILE_BYTES >> 20} MiB")
    try:
        text = decoded(data, encoding)
    except NotText as error:
        raise bad_file(error.line, f"{error}, {OR_NAME_IT}") from None
    fenced = _FENCED.fullmatch(text.rstrip()) if text.startswith("```") else None
    return text if fenced is None else fenced[1]


def _with_line_number[T](line: int, check: Callable[[], T]) -> T:
    """Call `check`, and add the line number to its rejection."""
    try:
        return check()
    except Rejected as error:
        raise bad_file(line, str(error)) from None


def _names(headings: Sequence[str], options: Options, sheet: Sheet) -> tuple[list[str], int | None]:
    """Return a valid, unique name for each column, and the index of the one with the ids.

    A name that differs from a known column only in letter case becomes that column's name.
    """
    spaced = [re.sub(r"[\x00-\x1f\x7f]+", " ", name).strip(" ") for name in headings]
    key = _key_of(spaced, options, sheet)
    if key is not None and sheet.guessed_key:
        spaced[key] = ID
    known = {name.casefold(): name for name in options.known if name not in spaced}
    names: list[str] = []
    for at, name in enumerate(spaced):
        wanted = name if name in options.known else known.get(name.casefold(), name)
        base = unique = wanted[: limits.MAX_NAME_CHARS].strip(" ") or f"column {at + 1}"
        number = 1
        while unique in names or (unique == ID and at != key):
            unique = f"{base[: limits.MAX_NAME_CHARS - 4]} {(number := number + 1)}"
        if unique != wanted:
            sheet.notes.append(f"column {at + 1}, {name[:80]!r}, is imported as {unique!r}")
        names.append(unique)
    return names, key


def _check_width(count: int) -> None:
    if count > limits.MAX_COLUMNS + 1:
        raise Rejected("too_many", f"a store has at most {limits.MAX_COLUMNS} columns")


# -- JSON ----------------------------------------------------------------------------------


def _read_json(text: str, options: Options, sheet: Sheet) -> None:
    """Fill `sheet` from a JSON array of objects, or from one object on each line."""
    if before := _BEFORE_ARRAY.match(text):
        objects = list(enumerate(_json_array(text[before.end() :]), 1))
    else:
        every = enumerate(map(str.strip, re.split(r"\r\n?|\n", text)), 1)
        lines = [(n, line) for n, line in every if line and not line.startswith(("#", "//"))]
        objects = [(n, _json_line(n, line)) for n, line in lines[: limits.MAX_ROWS + 1]]
    headings = list(dict.fromkeys(name for _, one in objects for name in one))
    _check_width(len(headings))
    names, key = _names(headings, options, sheet)
    sheet.rows = [SheetRow(line) for line, _ in objects]
    for at, (source, name) in enumerate(zip(headings, names, strict=True)):
        values = [one.get(source) for _, one in objects]
        kind = sheet.columns[name] = options.known.get(name) or _json_kind(values)
        for row, (_, one) in zip(sheet.rows, objects, strict=True):
            value = one.get(source)
            is_text_or_null = value is None or isinstance(value, str)
            text_form = value if is_text_or_null else json.encode(value).decode()
            if at == key:
                row.id = text_form or ""
            if source in one and name != ID:
                row.values[name] = _with_line_number(
                    row.line, partial(checked, name, kind, text_form)
                )
    sheet.columns.pop(ID, None)


def _json_array(text: str) -> list[dict[str, Any]]:
    try:
        return json.decode(text, type=list[dict[str, Any]])
    except (MsgspecError, RecursionError) as error:
        raise Rejected("bad_file", f"this is not a JSON array of objects: {error}") from None


def _json_line(line: int, text: str) -> dict[str, Any]:
    try:
        return json.decode(text, type=dict[str, Any])
    except (MsgspecError, RecursionError) as error:
        raise bad_file(line, f"this is not a JSON object on one line: {error}") from None


def _json_kind(values: Sequence[object]) -> Kind:
    """Return the column type that fits all of these JSON values."""
    present = [one for one in values if one is not None]
    types = set(map(type, present))
    if types == {bool}:
        return "boolean"
    if any(isinstance(one, int) and abs(one) > limits.MAX_INTEGER for one in present):
        return "text"
    if types and types <= {int, float}:
        return "number" if float in types else "integer"
    dates = types == {str} and all(spelling.day(str(one), "dmy") == one for one in present)
    return "date" if dates else "text"


# -- CSV -----------------------------------------------------------------------------------


def _read_csv(text: str, options: Options, sheet: Sheet) -> None:
    """Fill `sheet` from CSV. A column's type is given, stated in its heading, or inferred."""
    grid = read_grid(text, options.delimiter, options.header_line)
    if grid.above:
        sheet.notes.append(f"the header is line {grid.header.line}; the lines above are left out")
    if grid.rows and _TOTAL.fullmatch(grid.rows[-1].cells[0].strip()):
        sheet.notes.append(f"line {grid.rows[-1].line} looks like a total, and is a row like any")
    used = {at for _, cells in grid.rows for at, cell in enumerate(cells) if cell.strip(BLANK)}
    header = {at: one for at, one in enumerate(grid.header.cells) if one.strip(BLANK) or at in used}
    _check_width(len(header))
    # Each entry is a match if the heading states a type, and the plain heading otherwise.
    stated = [TYPED_NAME.fullmatch(name) or name for name in map(_unescaped, header.values())]
    names, key = _names([one if isinstance(one, str) else one[1] for one in stated], options, sheet)
    kinds: dict[str, Any] = {
        name: heading[2]
        for name, heading in zip(names, stated, strict=True)
        if not isinstance(heading, str)
    }
    kinds |= options.known
    cells = {
        name: [row.cells[at] if at < len(row.cells) else "" for row in grid.rows]
        for name, at in zip(names, header, strict=True)
    }
    sheet.rows = [SheetRow(row.line) for row in grid.rows]
    for row, id in zip(sheet.rows, () if key is None else cells[names[key]], strict=False):
        row.id = _unescaped(id).strip(" ")
    cells.pop(ID, None)
    typed = {n: Column(n, one, kinds.get(n)) for n, one in cells.items() if kinds.get(n) != "text"}
    # `mark` is the decimal mark, and `order` that of day and month. If the user gave none, the
    # columns' values decide.
    mark = options.decimal or decimal_mark(typed.values(), grid.delimiter)
    order = options.dates or agreed([one.orders for one in typed.values()])
    takes_commas = options.decimal is not None or (mark, grid.delimiter) == (",", ";")
    for name, texts in cells.items():
        column = typed.get(name)
        # A cell such as `1,2` may be a list and not a number. Such a column stays text.
        is_list = column and not takes_commas and column.may_have_lists(grid.delimiter)
        kind = "text" if column is None or is_list else column.kind(mark)
        sheet.columns[name] = kind
        convert = column.reader(kind, mark, order) if column and kind != "text" else _unescaped
        for row, cell in zip(sheet.rows, texts, strict=True):
            try:
                row.values[name] = checked(name, kind, convert(cell))
            except Rejected as error:
                raise bad_file(row.line, str(error)) from None
        sheet.notes += column.notes(kind, convert) if column else []


def _unescaped(text: str) -> str:
    """Remove the `'` that an export puts before a text that looks like a formula."""
    return text[1:] if text.startswith("'") and ESCAPED.match(text) else text
