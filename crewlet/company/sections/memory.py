"""`memory`: which seats may keep lessons."""

from collections.abc import Mapping
from typing import Final

from crewlet.company.key import Key
from crewlet.company.reader import SectionValues
from crewlet.company.section import CompanySection, Field
from crewlet.company.sections.directory import Directory

MEMORY_KEY: Final = Key(
    shape="flag",
    default="the outer level's, else true for `agent` and `program`",
    example="false",
    about="Whether the handler gets the seat's lessons, `remember` and `forget`. "
    "A lesson from data waits for a person.",
)


def read_memory(record: SectionValues, directory: Directory) -> frozenset[str]:
    """Return the handles of the agents that have a memory."""
    stated = directory.inherited(record, "memory")
    handles = set()
    for role, seat in directory.roles("agent"):
        handler = role.record("handler") or record.block("handler")
        if stated.get(seat.handle, handler.has("agent") or handler.has("program")):
            handles.add(seat.handle)
    return frozenset(handles)


def _entries(handles: frozenset[str]) -> Mapping[str, object]:
    return {f"memory of {handle}": True for handle in sorted(handles)}


SECTION: Final = CompanySection(
    inherited={"memory": MEMORY_KEY},
    fields={"remembering": Field(read_memory, _entries)},
)
