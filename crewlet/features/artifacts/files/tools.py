"""The tools `artifact_list`, `artifact_get` and `artifact_publish`."""

import asyncio
from typing import Any, Final

from msgspec import structs

from crewlet.agents.turn_workspace import open_workspace, spec_of
from crewlet.common.text_files import NotText, decoded
from crewlet.company.sections.tool_settings import PRIVATE
from crewlet.features.artifacts.files import operations
from crewlet.features.artifacts.files.arguments import (
    Arguments,
    FilePath,
    GivenFile,
    InlineFile,
    ListArtifacts,
    Name,
    OfFile,
    Publish,
    Publishing,
    ReadFile,
    ShowArtifact,
)
from crewlet.features.artifacts.files.folder import read_folder
from crewlet.framework.domains.parts import DomainTool, LogAccess
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.answers import Answer, Written
from crewlet.storage.statelog.domain import Rejected
from crewlet.turns.messages.outsiders import serves_outsider

PIECE_CHARS: Final = 8000
"""The text in one answer. Even as JSON escapes it leaves room for the list of files."""


class ArtifactList(Arguments, frozen=True, kw_only=True):
    item: Name = ""
    owner: Name = ""
    after: Name = ""


class ArtifactPublish(Publishing, frozen=True, kw_only=True):
    files: tuple[InlineFile, ...] = ()
    folder: FilePath = ""


async def _list(access: LogAccess, args: ArtifactList) -> Answer[Any]:
    return await operations.list_artifacts(access, ListArtifacts(**structs.asdict(args), limit=30))


async def _get(access: LogAccess, args: ReadFile) -> Answer[Any]:
    """Return an artifact's summary, the sizes of its files, and a piece of one file's text."""
    answer = await operations.show(
        access, ShowArtifact(artifact=args.artifact, version=args.version)
    )
    found = answer.value
    path = args.path or found.entry
    _, data = await operations.file_of(
        access, OfFile(artifact=found.id, version=found.version, path=path)
    )
    reply = structs.asdict(found) | {"path": path, "text": None, "next_offset": None}
    reply["files"] = {file.path: file.size for file in found.files}
    for name in ("versions", "shares", "entry", "file_count"):
        del reply[name]
    return operations.with_value(answer, reply | _text_fields(data, args.offset))


def _text_fields(data: bytes, offset: int) -> dict[str, Any]:
    """Return the reply's fields with the text from `offset` on, or with why it is not shown."""
    end = offset + PIECE_CHARS
    try:
        text = decoded(data)
    except NotText as error:
        return {"not_shown": str(error)}
    return {"text": text[offset:end], "next_offset": end if end < len(text) else None}


async def _publish(access: LogAccess, args: ArtifactPublish) -> Written:
    """Publish the given files and those of `folder`. By default they go with the turn's item."""
    files = [GivenFile(**structs.asdict(file)) for file in args.files]
    if args.folder:
        found = await _from_workspace(access, args.folder)
        files += [GivenFile(path=path, base64=data) for path, data in found.items()]
    fields = {name: getattr(args, name) for name in Publishing.__struct_fields__}
    work_item = access.turn and access.turn.work_item
    if work_item and work_item.backend == TRACKER and access.company.projects:
        fields["item"] = args.item or work_item.id
    return await operations.publish(access, Publish(**fields, files=tuple(files)))


async def _from_workspace(access: LogAccess, folder: str) -> dict[str, bytes]:
    """Read a folder of the turn's checkout. Raises Rejected unless `workspace.tools` allows it."""
    turn = access.turn
    workspace, spec = (open_workspace(turn), spec_of(turn)) if turn else (None, None)
    setting = "none" if spec is None else spec.tools
    is_withheld = setting == PRIVATE and turn is not None and serves_outsider(turn)
    if workspace is None or setting == "none" or is_withheld:
        raise Rejected("no_workspace", "`folder` needs a workspace that you may read; give `files`")
    return await asyncio.to_thread(read_folder, workspace.path, folder)


TOOLS: Final = (
    DomainTool(
        name="artifact_list",
        description="List published artifacts.",
        args=ArtifactList,
        run=_list,
        offers={"item": "Only those of this item", "after": "The last result's next"},
    ),
    DomainTool(
        name="artifact_get",
        description="Read a file of an artifact, by id or key. A long one goes on at next_offset.",
        args=ReadFile,
        run=_get,
        offers={"artifact": "Id or key", "path": "One of its files", "offset": "A next_offset"},
    ),
    DomainTool(
        name="artifact_publish",
        description="Publish files or a workspace folder for people to open. HTML runs offline. "
        "The same key adds a version with only these files; another's key needs base_version.",
        args=ArtifactPublish,
        run=_publish,
        verbatim=("files",),  # a file with a secret is refused
        offers={
            "title": "One line",
            "files": "All files, each with text or base64",
            "folder": "In place of files",
            "key": "A short, lasting name",
            "base_version": "The version you read",
            "item": "Key of its tracker item",
        },
        writes=True,
    ),
)
