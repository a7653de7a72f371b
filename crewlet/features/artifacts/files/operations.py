"""Reads and writes of artifacts that also need the blobs, the tracker or the company."""

import asyncio
import hashlib
import secrets
from contextlib import suppress
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from actors.admin import Refused
from actors.failpoints import reached
from crewlet.errors import StoreUnavailable
from crewlet.features.artifacts.files import commands, contents, names, page_check, questions
from crewlet.features.artifacts.files.arguments import (
    AddVersion,
    GivenFile,
    ListArtifacts,
    Names,
    NewShare,
    OfArtifact,
    OfFile,
    Publish,
    ReadFile,
    SetShare,
    ShowArtifact,
    Upload,
)
from crewlet.features.artifacts.files.hosting import Hosting
from crewlet.features.artifacts.files.records import Content
from crewlet.features.artifacts.files.results import (
    ArtifactDetail,
    ArtifactList,
    Located,
    ShareView,
)
from crewlet.framework.domains.parts import LogAccess
from crewlet.framework.domains.seats import known_handle
from crewlet.framework.people import includes
from crewlet.sources.compose import bounded
from crewlet.storage.statelog.answers import Answer, Freshness, Level, Written
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.refusals import ReadRefused

MAX_LIST_CHARS: Final = 1000
"""The most characters of the list of dropped files in a warning."""


class FilePart(Struct, frozen=True):
    base64: bytes
    next_offset: int | None


async def publish(access: LogAccess, args: Publish) -> Written:
    """Publish a new version of an artifact, and return it with any warnings.

    The files' bytes are stored before the version's record, so a version never names missing bytes.
    """
    key = names.checked_key(args.key)
    title = " ".join(args.title.split())
    names.check_paths([file.path for file in args.files])
    item, item_id = await _item(access, args.item)
    files: dict[str, str] = {}
    sizes: dict[str, int] = {}
    wanted: dict[str, bytes | Content] = {}
    for file in args.files:
        files[file.path], sizes[file.path], content = await _content(access, file)
        wanted[files[file.path]] = content
        names.check_sizes(sizes)
    warnings = await _page_warnings(
        access, {path: wanted[sha256] for path, sha256 in files.items()}
    )
    _check_staged(await contents.stage(access, wanted))
    reached("after_artifact_staged")
    version = AddVersion(
        title=title,
        key=key,
        base_version=args.base_version if key else 0,
        item=item,
        item_id=item_id,
        note=args.note,
        files=files,
    )
    written = await access.write(commands.ADD_VERSION, version)
    warnings = [*await _overwrite_warnings(access, version, written), *warnings]
    if warnings:
        written = _with_result(written, warnings=warnings[: page_check.MAX_WARNINGS])
    if "id" in written.result and (dashboard := access.use(Hosting).dashboard_url):
        return _with_result(written, url=f"{dashboard}/#/artifacts/{written.result['id']}")
    return written


async def _overwrite_warnings(access: LogAccess, new: AddVersion, written: Written) -> list[str]:
    """Warn of what the new version loses of the one before: files, or another author's changes."""
    before = written.result.get("version", 0) - 1
    if written.outcome != "applied" or before < 1:
        return []
    query = ShowArtifact(artifact=written.result["id"], version=before)
    try:
        old = (await access.read(questions.SHOW, query)).value
    except ReadRefused, Rejected:  # the write has succeeded all the same
        return [f"this replaces all files of version {before}, which could not be compared"]
    found = []
    if lost := ", ".join(file.path for file in old.files if file.path not in new.files):
        found.append(
            f"these files of version {before} are not in this one: "
            f"{bounded(lost, MAX_LIST_CHARS)}; to keep them, publish all files again"
        )
    if not new.base_version and old.by not in (access.by.seat, access.by.name):
        found.append(
            f"this replaces version {before}, which {old.by} published; "
            "to keep their changes, read that `version` and publish again"
        )
    return found


async def _page_warnings(access: LogAccess, files: dict[str, bytes | Content]) -> list[str]:
    """Warn of what will not work in the dashboard's frame, if the files include a web page."""
    found: list[str] = []
    if "text/html" not in map(names.type_of, files):
        return found
    for path, content in files.items():
        if path.lower().endswith(page_check.CHECKED):
            data = (
                content
                if isinstance(content, bytes)
                else await contents.read(access, path, content)
            )
            found += await asyncio.to_thread(page_check.problems, path, data, files)
    return found


async def _content(access: LogAccess, file: GivenFile) -> tuple[str, int, bytes | Content]:
    """Return a file's SHA-256, its size, and its bytes or their earlier upload."""
    if sum(map(bool, (file.text, file.base64, file.parts))) > 1:
        raise Rejected("invalid", f"give the bytes of {file.path} in one way only")
    if file.parts:
        joined = await contents.join(access, file.path, file.parts)
        return joined.sha256, joined.size, joined
    data = file.base64 or file.text.encode()
    return await contents.digest_of(file.path, data), len(data), data


async def upload(access: LogAccess, args: Upload) -> Written:
    """Store a part of a large file ahead of `publish`, and return its SHA-256."""
    names.check_sizes({"the upload": len(args.base64)})
    sha256 = await contents.digest_of("the upload", args.base64)
    written = await contents.stage(access, {sha256: args.base64})
    _check_staged(written)
    unchanged = Written(outcome="unchanged", position=None, op_id=access.op_id)
    return _with_result(written or unchanged, sha256=sha256)


def _check_staged(written: Written | None) -> None:
    """Raise ReadRefused if it is unknown whether the log has stored an upload's record."""
    if written is not None and written.outcome == "unknown":
        raise ReadRefused("broker_unreachable", "the upload was not confirmed")


async def _item(access: LogAccess, key: str) -> tuple[str, str]:
    """Return the key and the id of an item of the tracker."""
    if not key:
        return "", ""
    if not access.company.projects:
        raise Rejected("unknown_item", f"there is no item {key}: the company has no `project`")
    from crewlet.features.work.tracker import queries
    from crewlet.features.work.tracker.reads import questions as tracker

    try:
        query = queries.Show(key=key, comments=1)
    except ValueError as error:
        raise Rejected("unknown_item", str(error)) from None
    item = (await access.service.read(tracker.SHOW, query, surface="operator")).value
    return item.key, item.id


async def list_artifacts(access: LogAccess, args: ListArtifacts) -> Answer[ArtifactList]:
    _, item_id = await _item(access, args.item)
    owner = args.owner and (known_handle(access.company, args.owner, access.by) or args.owner)
    return await access.read(questions.LIST, replace(args, item=item_id, owner=owner))


async def show(access: LogAccess, args: ShowArtifact) -> Answer[ArtifactDetail]:
    answer = await access.read(questions.SHOW, args)
    shares = answer.value.shares
    # If the node cannot tell which links are still open, it lists all, and does not fail.
    with suppress(ReadRefused, Refused, StoreUnavailable):
        shares = [one for one in shares if await _is_open(access, one, "stale")]
    # Show only the person who made a link, and not the API token that follows the space.
    shares = [replace(one, holder=one.holder.partition(" ")[0]) for one in shares]
    return replace(answer, value=replace(answer.value, shares=shares))


async def file_of(access: LogAccess, args: OfFile) -> tuple[Answer[Located], bytes]:
    """Return where a file is stored, and its bytes."""
    query = OfFile(artifact=args.artifact, version=args.version, path=args.path)
    answer = await access.read(questions.LOCATE, query)
    return answer, await contents.read(access, answer.value.path, answer.value.content)


async def read_part(access: LogAccess, args: ReadFile) -> Answer[FilePart]:
    answer, data = await file_of(access, args)
    end = args.offset + names.PART_BYTES
    return with_value(answer, FilePart(data[args.offset : end], end if end < len(data) else None))


async def share(access: LogAccess, args: NewShare) -> Written:
    """Create a link that opens the artifact without a login, and return its URL.

    The link ends early if its author's rights or API token end. The log keeps only a digest of the
    link's secret, so it cannot answer a repeated call. `Repeats` does that.
    """
    if not (url := access.use(Hosting).files_url):
        why = "this node shows no artifacts; use a node whose node file has `dashboard`"
        raise Rejected("no_listener", why)
    token = secrets.token_urlsafe(24)
    valid_s = max(1, round(args.days * 86_400))
    login = access.caller.person if access.caller and access.company.iam else ""
    holder = login and await _holder(access, login, "linearizable")
    if not holder and login:
        raise Rejected("forbidden", f"a link lasts while its author may share, and {login} may not")
    if access.caller and (name := access.caller.token):
        acting_token = access.use(Hosting).acting_token
        if acting_token is None or not (id := await acting_token(name)):
            raise Rejected("forbidden", f"a link lasts as long as its token, and {name} has ended")
        holder += f" {id}"
    query = SetShare(artifact=args.artifact, digest=_digest(token), valid_s=valid_s, holder=holder)
    written = await access.service.write(commands.SHARE, query, by=access.by)
    return _with_result(written, url=f"{url}/s/{token}")


async def revoke(access: LogAccess, args: OfArtifact) -> Written:
    """End all links that share the artifact."""
    return await access.write(commands.SHARE, SetShare(artifact=args.artifact))


async def shared(access: LogAccess, token: str) -> str:
    """Return the id of the artifact that a link opens. Raises Rejected if there is none."""
    query = Names(names=(_digest(token),))
    # Look in this node's copy first, so that a wrong token costs no request to the broker. Then
    # read the newest state, so that a revoked link ends at once.
    for freshness in (Freshness(level="stale"), Freshness(level="linearizable")):
        read = access.service.read(questions.SHARED, query, surface="rest", freshness=freshness)
        if (found := (await read).value).expires <= access.clock.now():
            break
    if not await _is_open(access, found, "linearizable"):
        raise Rejected("not_found", "this link has ended")
    return found.artifact


async def _is_open(access: LogAccess, link: ShareView, level: Level) -> bool:
    """Whether a link has not expired, and its author's login and API token are still valid.

    `link.holder` is the result of `_holder`, followed by a space and the token's id if there is
    one.
    """
    if link.expires <= access.clock.now():
        return False
    person, _, token = link.holder.partition(" ")
    acting_token = access.use(Hosting).acting_token
    if token and acting_token and token != await acting_token(token.partition("/")[0]):
        return False
    return not person or person == await _holder(access, person.partition("/")[0], level)


async def _holder(access: LogAccess, login: str, level: Level) -> str:
    """Return `LOGIN/ID/EPOCH` for a person who may share, else ''.

    The text changes when the person's sessions are ended, which also ends their links.
    """
    if not access.company.iam:
        return ""
    from crewlet.features.people.identity import arguments, domain

    query = arguments.Find(by="login", value=login)
    freshness = Freshness(level=level)
    answer = await access.service.read(domain.FIND, query, surface="rest", freshness=freshness)
    person = answer.value.person
    if person is None or person.state != "active" or not includes(person.role, "operator"):
        return ""
    return f"{login}/{person.id}/{person.epoch}"


def with_value[T](answer: Answer[Any], value: T) -> Answer[T]:
    """Return the answer with another value, and the same position in the log."""
    return replace(answer, value=value)


def _digest(token: str) -> str:
    return hashlib.sha256(token.encode(errors="replace")).hexdigest()


def _with_result(written: Written, **more: object) -> Written:
    return replace(written, result={**written.result, **more})
