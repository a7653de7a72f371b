"""Shows a model the files that people have attached to an item, and deletes them with it.

An attachment is an artifact of one file with the note `attachment`. A text of the item links to
it. A seat that may read the item can see the attachment, even without the tools for artifacts.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final

from crewlet.agents.tools.images import MAX_IMAGES, image_of
from crewlet.features.artifacts.files import collector, commands, operations, questions
from crewlet.features.artifacts.files.arguments import (
    ListArtifacts,
    OfArtifact,
    OfFile,
    ShowArtifact,
)
from crewlet.features.artifacts.files.hosting import Hosting
from crewlet.features.artifacts.files.names import ATTACHMENT, MIB
from crewlet.features.work.tracker.arguments import Purge
from crewlet.features.work.tracker.attachments import UNSHARED, Purging
from crewlet.framework.domains.parts import LogAccess
from crewlet.storage.statelog.domain import Rejected
from crewlet.turns.contract.tool import Image

MAX_PICTURE_BYTES: Final = 3 * MIB
"""The most bytes of pictures in one result. Anthropic refuses one above 5 MB in base64."""

MAX_TEXT_CHARS: Final = 4000
"""The most characters of one text file in one result."""

ASK_SEPARATELY: Final = "give its id as `attachment` to see it"
BAD_ENCODING_NOTICE: Final = (
    "some bytes are not valid UTF-8, and are shown as \ufffd; if they matter, ask for it in UTF-8"
)


async def purge(access: LogAccess, item: Purge) -> None:
    """Delete the item's attachments with their bytes, except those that another item links."""
    listed = await operations.list_artifacts(access, ListArtifacts(item=item.key, limit=500))
    uploaded = tuple(one.id for one in listed.value.artifacts)
    query = Purging(key=item.key, if_match=item.if_match, uploaded=uploaded)
    write = partial(access.service.write, by=access.by)
    for id in (await access.read(UNSHARED, query)).value:
        with suppress(Rejected):  # the item links an artifact that no longer exists
            artifact = (await access.read(questions.SHOW, ShowArtifact(artifact=id))).value
            if artifact.note == ATTACHMENT and not artifact.turn:
                await write(commands.PURGE_AT_ONCE, OfArtifact(artifact=id))
    # Also without an attachment, because this may be the repeat of a purge that was interrupted.
    if (hosting := access.use(Hosting)).blobs is not None:
        async with hosting.store(writes=False) as blobs:
            await collector.collect(access.service, blobs)


async def shown(access: LogAccess, ids: Sequence[str], offset: int = 0) -> dict[str, Any]:
    """Return `attachments`, each with its text or the reason why it has none, and `images`."""
    rows: list[dict[str, Any]] = []
    images: list[Image] = []
    bytes_left = MAX_PICTURE_BYTES
    for id in ids[:MAX_IMAGES]:
        row: dict[str, Any] = {"id": id}
        rows.append(row)
        try:
            row["name"], data = await _file(access, id)
            if fields := _text_fields(data, offset):
                row |= fields
            else:
                images.append(_picture(data, bytes_left))
                bytes_left -= len(data)
                row["image"] = len(images)
        except (Rejected, ValueError) as error:
            row["not_shown"] = str(error)
    rows += [{"id": id, "not_shown": ASK_SEPARATELY} for id in ids[MAX_IMAGES:]]
    return {"attachments": rows, "images": images}


async def _file(access: LogAccess, id: str) -> tuple[str, bytes]:
    """Return the name and the bytes of an attachment. Raises Rejected for any other artifact."""
    artifact = (await access.read(questions.SHOW, ShowArtifact(artifact=id))).value
    # A seat can write any link, and must not reach other artifacts that way.
    if artifact.note != ATTACHMENT or artifact.turn or artifact.trashed:
        raise Rejected("not_found", "it is not a file that a person has attached, or it is trashed")
    query = OfFile(artifact=artifact.id, version=artifact.version, path=artifact.entry)
    _, data = await operations.file_of(access, query)
    return artifact.entry, data


def _text_fields(data: bytes, offset: int) -> dict[str, Any]:
    """Return a row's fields with a part of the text from `offset` on, or {} if it is no text."""
    text = data.decode("utf-8-sig", "replace")
    if "\0" in text or text.startswith("%PDF-"):
        return {}
    end = offset + MAX_TEXT_CHARS
    more = {"more": f"give its id as `attachment`, and `offset`: {end}"} if end < len(text) else {}
    notice = {"notice": BAD_ENCODING_NOTICE} if "\ufffd" in text else {}
    return {**notice, "text": text[offset:end], **more}


def _picture(data: bytes, bytes_left: int) -> Image:
    """Return the data as an image, or raise ValueError with the reason why it is not shown."""
    if len(data) > MAX_PICTURE_BYTES:
        raise ValueError(f"it is no text and has over {MAX_PICTURE_BYTES // MIB} MiB")
    if len(data) > bytes_left:
        raise ValueError(ASK_SEPARATELY)
    try:
        return image_of(data)
    except ValueError as error:
        raise ValueError(f"it is no text in UTF-8, and {error}") from None
