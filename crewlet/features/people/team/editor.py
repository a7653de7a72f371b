"""Applies an edit from the dashboard: activates a new revision, and writes the company file.

An edit is either a list of changes, or the return to an earlier revision.
"""

import asyncio
import difflib
import re
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from functools import partial, reduce
from pathlib import Path
from typing import Annotated, Final, Literal

from msgspec import Meta, Struct
from msgspec.structs import replace

from actors.admin import Refused
from crewlet.common.wording import argument
from crewlet.company import Company, company_file
from crewlet.company.problems import FileRefused, Problem, shown
from crewlet.errors import ConfigError
from crewlet.features.people.team.changes import IN_THE_FILE, Change, changed
from crewlet.features.people.team.levels import NESTED, Variables
from crewlet.features.people.team.rewrite import NotRewritten
from crewlet.features.people.team.rules import violations
from crewlet.framework.feature import Revisions

MAX_CHANGES: Final = 20
MAX_LISTED: Final = 5
"""The most forbidden changes that a refusal names."""

_LEVELS: Final = re.compile(rf"(?:(?:{'|'.join(NESTED)})\[\d+\]\.?)*")
"""The start of a problem's path that leads to a unit or role, such as `units[0].roles[2].`."""


class Edit(Struct, frozen=True, forbid_unknown_fields=True):
    """`revision` is the one that the caller has read. Give either `changes` or `revert_to`."""

    revision: int
    changes: Annotated[tuple[Change, ...], Meta(max_length=MAX_CHANGES)] = ()
    revert_to: int | None = None
    dry_run: bool = False


class Edited(Struct, frozen=True, kw_only=True):
    """`revision` is the active one. `diff` is a unified diff, and empty if nothing differs.

    With `saved: download` the node does not write its file; `GET /company/file` has the text."""

    revision: int
    changed: bool
    diff: list[str]
    warnings: list[str]
    saved: Literal["file", "download"]
    note: str = ""


class Editor:
    """Makes one edit at a time.

    `left_by(handle)` returns a warning of what a seat would leave behind if it were removed, or ''.
    """

    def __init__(
        self,
        revisions: Revisions,
        variables: Callable[[], Variables],
        left_by: Callable[[str], Awaitable[str]] | None = None,
    ) -> None:
        self._left_by = left_by
        self._variables = variables
        self._revisions = revisions
        self._lock = asyncio.Lock()

    @property
    def file(self) -> Path | None:
        """The file that a change is written to, or None if there is no writable one.

        A fleet has none, because each of its nodes has its own copy.
        """
        path = self._revisions.file
        return path if path is not None and company_file.is_writable(path) else None

    @property
    def restart_warning(self) -> str:
        """A warning that a restart would undo each change, or '' if it would not."""
        path = self._revisions.file
        return company_file.restart_warning(path) if path and self.file is None else ""

    async def edit(self, edit: Edit, by: str) -> Edited:
        """Check the edit and, unless it is a dry run, apply it as `by`. Raises Refused."""
        if bool(edit.changes) == (edit.revert_to is not None):
            raise Refused("bad_args", "give either `changes` or `revert_to`", exit=2)
        # Finish even if the caller disconnects, or the revision could be active and the file not
        # yet written.
        return await asyncio.shield(self._edit(edit, by))

    async def _edit(self, edit: Edit, by: str) -> Edited:
        """Check an edit, activate it as a new revision, and write it back to the company file.

        A dry run, and an edit that changes nothing, return after the check. Raises Refused.
        """
        async with self._lock:
            old = await self._revisions.company_at(edit.revision)
            file = self.file
            if file is not None and not company_file.has_text(file, old.source_text):
                why = (
                    f"{file.name} differs from the active revision, and this change would "
                    f"overwrite it; run `crewlet apply {argument(file.name)}`, or undo the edit"
                )
                raise Refused("file_changed", why, exit=3)
            new, warnings = await self._proposed(edit, old)
            for seat in (one for one in old.seats if new.seat(one.handle) is None):
                if self._left_by is not None and (left := await self._left_by(seat.handle)):
                    warnings.append(left)
            diff = await asyncio.to_thread(diff_of, old.source_text, new.source_text)
            if diff and self.restart_warning:
                warnings.append(self.restart_warning)
            result = Edited(
                revision=edit.revision,
                changed=False,
                diff=diff,
                warnings=warnings,
                saved="download" if file is None else "file",
            )
            if edit.dry_run or not diff:
                return result
            number = await self._revisions.activate(new, edit.revision, by)
            result = replace(result, revision=number, changed=True)
            try:
                if file is not None:
                    texts = old.source_text, new.source_text
                    await asyncio.to_thread(company_file.replace_text, file, *texts)
            except OSError as error:
                note = f"the company file was not written: {error.strerror or error}"
                note += "; a restart with the old file undoes the change"
                return replace(result, saved="download", note=note)
            return result

    async def _proposed(self, edit: Edit, old: Company) -> tuple[Company, list[str]]:
        """Return the company as the edit would leave it, and warnings. Raises Refused."""
        env = self._variables()
        try:
            if edit.revert_to is not None:
                text = await self._revisions.text_of(edit.revert_to)
            else:
                step = partial(changed, env=env)
                text = await asyncio.to_thread(reduce, step, edit.changes, old.source_text)
            # Check what may change before `check` builds the handlers, because building them
            # imports the Python modules that the text names.
            new = await self._revisions.parse(text)
            _refuse(await asyncio.to_thread(violations, old, new, env))
            if edit.changes:
                _refuse_namesakes(old, new)
            return await self._revisions.check(text)
        except NotRewritten:
            why = f"this part of the file is written in a form that cannot be edited; {IN_THE_FILE}"
            raise Refused("not_editable", why, exit=3) from None
        except FileRefused as error:
            raise _refusal_of(error.problems) from None
        except ConfigError as error:
            raise Refused("bad_company", str(error), exit=2) from None


def _refusal_of(problems: Sequence[Problem]) -> Refused:
    """Turn the problems of the new text into a refusal.

    The caller has not seen that text, so each problem is named by its key and not by its line.
    """
    keys = [_LEVELS.sub("", one.path, count=1) for one in problems]
    pairs = zip(keys, problems, strict=True)
    lines = [f"`{key}`: {one.message}" if key else one.message for key, one in pairs]
    return Refused("bad_company", "\n".join(lines), exit=2, details={"field": keys[0]})


def _refuse_namesakes(old: Company, new: Company) -> None:
    """Refuse an edit that gives two seats the same name, which is all that the dashboard shows."""
    before, after = (Counter(seat.name.casefold() for seat in one.seats) for one in (old, new))
    for seat in new.seats:
        if after[seat.name.casefold()] > max(1, before[seat.name.casefold()]):
            why = f"another seat is called {shown(seat.name)}; choose another name"
            raise Refused("bad_company", why, exit=2, details={"field": "name"})


def _refuse(found: Sequence[str]) -> None:
    """Raise Refused if `found` lists any change that may not be made from a browser."""
    if found:
        more = f"; and {len(found) - MAX_LISTED} more" if len(found) > MAX_LISTED else ""
        listed = "; ".join(found[:MAX_LISTED])
        why = f"this would change {listed}{more}. A browser may not: {IN_THE_FILE}"
        raise Refused("locked", why, exit=3)


def diff_of(old: str, new: str) -> list[str]:
    """Return the lines of a unified diff, without its two header lines."""
    lines = difflib.unified_diff(old.splitlines(), new.splitlines(), lineterm="", n=2)
    return list(lines)[2:] or (["@@ only the line ends differ @@"] if old != new else [])
