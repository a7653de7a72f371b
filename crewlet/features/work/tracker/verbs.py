"""What a node with a tracker serves: the verbs behind `crewlet work` and `/work`, and the tools."""

from collections.abc import Mapping
from typing import Final

from crewlet.features.work.tracker import merging, operations
from crewlet.features.work.tracker.agents.tools import TOOLS
from crewlet.features.work.tracker.arguments import (
    Arguments,
    CommentByPerson,
    CreateByPerson,
    Purge,
    UpdateByPerson,
)
from crewlet.features.work.tracker.domain import TRACKER
from crewlet.features.work.tracker.queries import Changes, ItemHistory, ListItems, LoadOf, Show
from crewlet.features.work.tracker.reads.questions import LABELS
from crewlet.features.work.tracker.results import Detail, History, Listing, Load, Projects
from crewlet.framework.domains.parts import DomainParts, Run, read_verb
from crewlet.framework.operation import Operation

VERBS: Final[Mapping[str, Operation[Run]]] = {
    "work.ls": Operation(
        ListItems,
        merging.list_items,
        route="GET /work",
        about="List or search work items.",
        row=Listing,
    ),
    "work.changes": Operation(
        Changes,
        operations.changes,
        route="GET /work/changes",
        about="List the changes of all items after a position.",
        row=History,
    ),
    "work.load": Operation(
        LoadOf,
        operations.load,
        route="GET /work/load",
        about="Count the open items and questions of each seat, and list the projects.",
        row=Load,
    ),
    "work.labels": read_verb("List the labels that items have.", "/work/labels", LABELS),
    "work.projects": Operation(
        Arguments,
        operations.list_projects,
        route="GET /work/projects",
        about="List the projects with their numbers of items, also archived ones.",
        row=Projects,
    ),
    "work.show": Operation(
        Show,
        merging.show,
        route="GET /work/{key}",
        about="Show one item with its comments, links, latest changes and turns.",
        row=Detail,
        etag="version",
    ),
    "work.history": Operation(
        ItemHistory,
        operations.history,
        route="GET /work/{key}/history",
        about="List the changes of one item.",
        row=History,
    ),
    "work.new": Operation(
        CreateByPerson,
        operations.create,
        route="POST /work",
        about="File an item.",
        etag="version",
        counts_as="harmless",
    ),
    "work.set": Operation(
        UpdateByPerson,
        operations.update,
        route="PATCH /work/{key}",
        about="Change an item. An absent field stays as it is, and null clears one.",
        etag="version",
        counts_as="recorded",
    ),
    "work.comment": Operation(
        CommentByPerson,
        operations.comment,
        route="POST /work/{key}/comments",
        about="Comment on an item, ask a question or answer one.",
        counts_as="recorded",
    ),
    "work.purge": Operation(
        Purge,
        operations.purge,
        route="DELETE /work/{key}",
        about="Delete an item with its comments, attachments, history, costs and conversation.",
        counts_as="recorded",
    ),
}

PARTS: Final = DomainParts(domain=TRACKER, verbs=VERBS, tools=TOOLS)
