"""The verbs and REST routes of pages, and everything else that a node takes from this domain."""

from collections.abc import Mapping
from typing import Final

from crewlet.features.knowledge.pages import arguments, commands, names, operations, questions
from crewlet.features.knowledge.pages.domain import PAGES
from crewlet.features.knowledge.pages.tools import TOOLS
from crewlet.framework.domains.parts import DomainParts, Run, read_verb, write_verb
from crewlet.framework.operation import Operation

REQUEST_BYTES: Final = 7 * names.MAX_BODY_BYTES
"""A client may write each byte of a body as a JSON escape of six."""


def _write(about: str, route: str, args: type[arguments.Arguments], run: Run) -> Operation[Run]:
    return Operation(
        args,
        run,
        route=route,
        about=about,
        etag="version",
        body_bytes=REQUEST_BYTES,
        counts_as="harmless",
    )


VERBS: Final[Mapping[str, Operation[Run]]] = {
    "page.ls": read_verb(
        "Pages, without text", "/pages", questions.LIST, run=operations.list_pages
    ),
    "page.search": read_verb(
        "Ranked search", "/pages/search", questions.SEARCH, run=operations.search
    ),
    "page.spaces": read_verb("The spaces", "/pages/spaces", questions.SPACES),
    "page.show": read_verb("A page", "/pages/{page}", questions.GET, etag="version"),
    "page.diff": read_verb("What changed in a page", "/pages/{page}/diff", questions.DIFF),
    "page.history": read_verb("A page's versions", "/pages/{page}/revisions", questions.REVISIONS),
    "page.names": Operation(arguments.Arguments, operations.known_names, counts_as="harmless"),
    "page.new": _write("Create a page", "POST /pages", arguments.CreatePage, operations.create),
    "page.set": _write(
        "Edit, rename, move, trash or restore a page",
        "PATCH /pages/{page}",
        arguments.ChangePage,
        operations.change,
    ),
    "page.purge": write_verb(
        "Delete a page in the trash with all its versions",
        "DELETE /pages/{page}",
        commands.PURGE,
        counts_as="harmless",
    ),
}

PARTS: Final = DomainParts(domain=PAGES, verbs=VERBS, tools=TOOLS, declare=operations.declare)
