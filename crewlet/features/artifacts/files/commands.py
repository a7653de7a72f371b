"""Decides which record a write to artifacts appends to the state log.

The log finds conflicts between writes by "paths", which work like the names of locks and are not
paths of files. An artifact has one for its id and one for its key. The path CONTENT stands for the
set of blobs that are in use.

Each command has two functions. The first, `_*_scope`, returns the paths of the data that the
second will read. The second returns the record as a `Draft`, or `Unchanged`, or raises Rejected.
"""

from typing import Final

from msgspec import Struct

from crewlet.features.artifacts.files import names, records, rows
from crewlet.features.artifacts.files.arguments import AddVersion, OfArtifact, SetShare, SetTrashed
from crewlet.features.artifacts.files.names import CONTENT, DOMAIN
from crewlet.features.artifacts.files.rows import Artifact
from crewlet.storage.statelog.domain import (
    Command,
    Draft,
    Rejected,
    Tables,
    Unchanged,
    WriteContext,
)


def _content_scope(tables: Tables, args: Struct) -> tuple[str, ...]:
    return (CONTENT,)


def _stage(tables: Tables, args: records.Stage, context: WriteContext) -> Draft:
    return Draft(kind=records.STAGE, id=CONTENT, scope=(CONTENT,), body=args)


def _collect(tables: Tables, args: records.Collect, context: WriteContext) -> Draft:
    return Draft(kind=records.COLLECT, id=CONTENT, scope=(CONTENT,), body=args)


def _version_scope(tables: Tables, args: AddVersion) -> tuple[str, ...]:
    return (*(rows.scope_of(tables, args.key) if args.key else ()), CONTENT)


def _add_version(tables: Tables, args: AddVersion, context: WriteContext) -> Draft | Unchanged:
    """Return the record of an artifact's next version, or of a new artifact's first.

    A title or an item that is not given is kept from the latest version.
    """
    must_exist = names.is_id(args.key) or args.base_version
    artifact = (rows.require if must_exist else rows.find)(tables, args.key)
    title = args.title
    item = args.item
    item_id = args.item_id
    if artifact is None:
        artifact = Artifact(names.artifact_id(context.op_id), args.key)
        title = title or args.key or names.entry_of(args.files)
    else:
        _check_head(artifact, args, context.by.seat or context.by.name)
        [head] = tables.all(
            "SELECT title, item, item_id FROM version WHERE artifact = ? AND number = ?",
            (artifact.id, artifact.head),
        )
        title = title or head[0]
        (item, item_id) = (item, item_id) if item else head[1:]
        same_files = rows.files_of(tables, artifact.id, artifact.head) == args.files
        if same_files and (title, item_id) == (head[0], head[2]):
            return Unchanged(artifact.receipt())
    record = records.NewVersion(
        id=artifact.id,
        number=artifact.head + 1,
        key=artifact.key,
        title=title,
        note=args.note,
        item=item,
        item_id=item_id,
        files=args.files,
    )
    return _draft(records.VERSION, artifact, record, CONTENT)


def _check_head(artifact: Artifact, args: AddVersion, author: str) -> None:
    """Raise Rejected unless `author` may add a version on top of the latest.

    Anyone but the owner must name the version that they have read, so that two seats which choose
    the same key do not overwrite each other.
    """
    name = artifact.name
    head = artifact.head
    if artifact.trashed:
        raise Rejected("trashed", f"{name} is in the trash; restore it, or choose another key")
    if args.base_version not in (0, head):
        why = f"{name} is at version {head}, not {args.base_version}; read it and publish again"
        raise Rejected("version_mismatch", why, version=head)
    if not args.base_version and author != artifact.owner:
        why = (
            f"{name} belongs to {artifact.owner}; choose another key, or give the version that "
            f"you have read ({head} is the latest) as the base version"
        )
        raise Rejected("version_needed", why, version=head, owner=artifact.owner)


def _artifact_scope(tables: Tables, args: OfArtifact) -> tuple[str, ...]:
    return rows.scope_of(tables, args.artifact)


def _trash(tables: Tables, args: SetTrashed, context: WriteContext) -> Draft | Unchanged:
    artifact = rows.require(tables, args.artifact)
    if bool(artifact.trashed) == args.trashed:
        return Unchanged(artifact.receipt())
    return _draft(records.TRASH, artifact, records.Trash(artifact.id, args.trashed))


def _purge(tables: Tables, args: OfArtifact, context: WriteContext) -> Draft:
    artifact = rows.require(tables, args.artifact)
    if not artifact.trashed:
        raise Rejected("not_trashed", f"{artifact.name} is not in the trash; trash it first")
    return _draft(records.PURGE, artifact, records.Purge(artifact.id), CONTENT)


def _purge_at_once(tables: Tables, args: OfArtifact, context: WriteContext) -> Draft:
    artifact = rows.require(tables, args.artifact)
    return _draft(records.PURGE, artifact, records.Purge(artifact.id, at_once=True), CONTENT)


def _share(tables: Tables, args: SetShare, context: WriteContext) -> Draft:
    artifact = rows.require(tables, args.artifact)
    if artifact.trashed and args.digest:
        raise Rejected("trashed", f"{artifact.name} is in the trash; restore it first")
    link = records.Share(artifact.id, args.digest, args.valid_s, args.holder)
    return _draft(records.SHARE, artifact, link)


def _draft(kind: str, artifact: Artifact, body: Struct, *other_paths: str) -> Draft:
    """Return a record that changes the artifact, and also the data at `other_paths`.

    `scope` is what the record may change, and `rests_on` is what the command has read. If another
    record changes the artifact first, the log skips this one and the command decides again.
    """
    scope = (*artifact.paths, *other_paths)
    return Draft(kind=kind, id=artifact.id, scope=scope, body=body, rests_on=artifact.paths)


STAGE: Final = Command(DOMAIN, "stage", records.Stage, _content_scope, _stage)
ADD_VERSION: Final = Command(DOMAIN, "add_version", AddVersion, _version_scope, _add_version)
TRASH: Final = Command(DOMAIN, "trash", SetTrashed, _artifact_scope, _trash)
PURGE: Final = Command(DOMAIN, "purge", OfArtifact, _artifact_scope, _purge)
PURGE_AT_ONCE: Final = Command(DOMAIN, "purge_at_once", OfArtifact, _artifact_scope, _purge_at_once)
SHARE: Final = Command(DOMAIN, "share", SetShare, _artifact_scope, _share)
COLLECT: Final = Command(DOMAIN, "collect", records.Collect, _content_scope, _collect)
