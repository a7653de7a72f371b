"""Asks before an import overwrites cells, and asks again if others write to the table meanwhile."""

from dataclasses import replace
from typing import Final

import click

from crewlet.cli.common.exits import REFUSED, Failed
from crewlet.cli.common.output import note
from crewlet.cli.common.state import Json, StateCall
from crewlet.common.wording import counted
from crewlet.features.artifacts.tables import importing
from crewlet.features.artifacts.tables.columns import MAX_ROWS
from crewlet.features.artifacts.tables.reading import Sheet

MAX_TRIES: Final = 20
"""How often one write is tried while others keep changing the table."""


def summary_of(call: StateCall, store: str) -> Json:
    """Return the table's entry in the list of tables, or an empty one if it does not exist."""
    stores: dict[str, Json] = {one["store"]: one for one in call.read("data.ls")["stores"]}
    return stores.get(store.lower(), {"columns": {}, "row_count": 0, "version": 0})


class ImportReview:
    """The stored rows that the sheet would overwrite, at the version of the table's `summary`."""

    def __init__(self, call: StateCall, store: str, sheet: Sheet, summary: Json) -> None:
        # A repeated write has another version, so it cannot share an operation id with the first.
        self._call = replace(call, options={})
        self._store = store
        self._sheet = sheet
        self._agreed: importing.Rows = {}
        self._is_first = True
        self._read(summary)

    def _read(self, summary: Json) -> None:
        self._version = summary["version"]
        rows: Json = {}
        after = "" if summary["row_count"] and any(row.id for row in self._sheet.rows) else None
        while after is not None:
            query = {"store": self._store, "limit": MAX_ROWS, "after": after}
            page = self._call.read("data.get", query)
            rows |= {row["id"]: row["values"] for row in page["rows"]}
            after = page["next"]
        importing.keep_stored_ids(self._sheet, rows)
        self._overwritten = importing.overwritten(self._sheet, rows)

    def warn(self) -> None:
        if self._overwritten:
            rows = counted(len(self._overwritten), "row")
            note(f"this overwrites {rows} of {self._store}; --no-key appends instead")

    def confirm(self) -> None:
        """Raises Failed unless the person agrees."""
        if self._overwritten and not click.confirm("Overwrite them?", err=True):
            raise Failed("nothing was imported" if self._is_first else "stopped", REFUSED)
        self._agreed = self._overwritten

    def put(self, write: Json) -> Json:
        """Make a write of the import. It overwrites only what the person has agreed to."""
        for _ in range(MAX_TRIES):
            try:
                reply = self._call("data.put", {**write, "if_match": self._version})
            except Failed:
                summary = summary_of(self._call, self._store)
                if summary["version"] == self._version:
                    raise
                self._review_again(summary)
            else:
                self._version = reply.get("version", self._version + 1)
                self._is_first = False
                return reply
        raise Failed(f"others keep changing {self._store}; try again, or add --yes", REFUSED)

    def _review_again(self, summary: Json) -> None:
        self._read(summary)
        if any(self._agreed.get(id) != values for id, values in self._overwritten.items()):
            note(f"{summary['by']} has changed {self._store} meanwhile")
            self.warn()
            self.confirm()
