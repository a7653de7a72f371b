"""Lists the functions and programs that a company file names, with their positions.

Whether they exist depends on the machine, so that is checked after the file is read.
"""

from collections.abc import Iterator
from typing import Final, Literal

from msgspec import Struct

from crewlet.company.problems import Location
from crewlet.company.reader import SectionValues
from crewlet.company.sections.directory import Directory
from crewlet.company.sections.models import OWN_CLIENT, provider_of

NAMED_SEATS: Final = 3
"""The most seats that a message names."""


class Reference(Struct, frozen=True):
    """Code that a node needs, and the handles of the agents that it runs for.

    `words` is a command, or holds one `module:function` or provider. The kind `nothing` stands for
    an agent without a handler.
    """

    kind: Literal["python", "command", "lookup", "provider", "nothing"]
    words: tuple[str, ...]
    location: Location
    path: str
    seats: tuple[str, ...] = ()

    @property
    def users(self) -> str:
        """The start of a message: `seat dev: `, `seats dev, qa: `, or '' for a lookup."""
        if not self.seats:
            return ""
        more = len(self.seats) - NAMED_SEATS
        named = ", ".join(self.seats[:NAMED_SEATS]) + (f" and {more} more" if more > 0 else "")
        return f"seat{'s' if len(self.seats) > 1 else ''} {named}: "


def references(company: SectionValues, directory: Directory) -> tuple[Reference, ...]:
    """Return the valid references. The company's handler counts only if an agent uses it."""
    all_references = [*_handlers(company, directory), *_lookups(company), *_providers(company)]
    refused = directory.report.error_paths()
    return tuple(each for each in all_references if each.path not in refused)


def _handlers(company: SectionValues, directory: Directory) -> Iterator[Reference]:
    inheriting = []
    for placed in directory.placed:
        role = placed.record
        seat = placed.seat
        if seat is None or not seat.is_agent:
            continue
        if role.record("handler") is not None:
            yield from _handler(role, (seat.handle,))
        elif company.record("handler") is not None:
            inheriting.append(seat.handle)
        elif not directory.report:  # an error may have hidden the handler
            yield Reference("nothing", (), role.location, role.path, (seat.handle,))
    if inheriting:
        yield from _handler(company, tuple(inheriting))


def _handler(owner: SectionValues, seats: tuple[str, ...]) -> Iterator[Reference]:
    handler = owner.block("handler")
    if target := handler.line("python"):
        yield Reference("python", (target,), *handler.at("python"), seats)
    if command := handler.lines("command"):
        yield Reference("command", command, *handler.at("command"), seats)
    if agent := handler.block("program").lines("acp"):
        yield Reference("command", agent[:1], *handler.block("program").at("acp"), seats)
    if program := handler.line("program"):
        key = "executable" if handler.has("executable") else "program"
        yield Reference("command", (handler.line(key) or program,), *handler.at(key), seats)


def _lookups(company: SectionValues) -> Iterator[Reference]:
    for vendor in company.block("integrations").values.values():
        if isinstance(vendor, SectionValues) and (target := vendor.line("lookup")):
            yield Reference("lookup", (target,), *vendor.at("lookup"))


def _providers(company: SectionValues) -> Iterator[Reference]:
    for model in company.named("models").values():
        provider, key = provider_of(model)
        if provider != OWN_CLIENT:
            yield Reference("provider", (provider,), *model.at(key))
