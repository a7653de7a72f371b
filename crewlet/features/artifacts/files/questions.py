"""The reads of artifacts, and the scope that each is about.

An artifact's `head` is the number of its latest version, and its `stamp` the log position of its
last change.
"""

# ruff: noqa: S608 - statements are built from constants; all values are bound

from typing import Any, Final

from msgspec import Struct

from crewlet.features.artifacts.files import names, rows
from crewlet.features.artifacts.files.arguments import (
    ListArtifacts,
    Names,
    OfArtifact,
    OfFile,
    ShowArtifact,
)
from crewlet.features.artifacts.files.names import DOMAIN
from crewlet.features.artifacts.files.results import (
    ArtifactDetail,
    ArtifactFile,
    ArtifactList,
    ArtifactSummary,
    ArtifactVersion,
    Contents,
    Located,
    ShareView,
    Strays,
)
from crewlet.features.artifacts.files.rows import Artifact
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.domain import Question, Rejected, Row, Tables, Value

_VERSION: Final = "number, title, note, item, author, turn, at, files, size"
_SHARES: Final = "SELECT artifact, author, expires, holder FROM share"


def _version_fields(row: Row) -> dict[str, Any]:
    fields = dict(zip(ArtifactVersion.__struct_fields__, row, strict=True))
    return {**fields, "at": moment(fields["at"])}


def _summary_fields(artifact: Artifact, version: Row) -> dict[str, Any]:
    own = {"owner": artifact.owner, "latest_version": artifact.head}
    return {**artifact.receipt(), **own, **_version_fields(version)}


def _list(tables: Tables, args: ListArtifacts) -> ArtifactList:
    """List artifacts, the latest change first.

    `args.item` must be an item's id here, not its key. Each artifact is then listed with its latest
    version for that item.
    """
    if args.after and not (args.after.isascii() and args.after.isdigit() and len(args.after) < 19):
        raise Rejected("bad_cursor", "`after` must be the `next` of an earlier answer")
    source = "artifact JOIN version ON artifact = id AND number = head"
    values = list[Value]()
    if args.item:
        source = (
            "(SELECT artifact AS of, max(number) AS latest FROM version WHERE item_id = ?"
            " GROUP BY artifact) CROSS JOIN artifact ON id = of"
            " CROSS JOIN version ON artifact = id AND number = latest"
        )
        values = [args.item]
    found = tables.all(
        f"SELECT artifact.*, {_VERSION} FROM {source} WHERE trashed = ? AND stamp < ?"
        " AND ? IN ('', owner) ORDER BY stamp DESC LIMIT ?",
        (*values, args.trashed, int(args.after or 2**63 - 1), args.owner, args.limit + 1),
    )
    page = [(Artifact(*row[:6]), row[6:]) for row in found[: args.limit]]
    listed = [ArtifactSummary(**_summary_fields(*one)) for one in page]
    return ArtifactList(listed, str(page[-1][0].stamp) if len(found) > args.limit else None)


def _files(tables: Tables, args: ShowArtifact) -> tuple[Artifact, int, dict[str, str]]:
    """Return the artifact, the version's number, and the SHA-256 of each of its files by path."""
    artifact = rows.require(tables, args.artifact)
    number = args.version or artifact.head
    if not (files := rows.files_of(tables, artifact.id, number)):
        first = max(1, artifact.head - names.KEPT_VERSIONS + 1)
        why = f"{artifact.name} has the versions {first} to {artifact.head}, not {number}"
        raise Rejected("not_found", why)
    return artifact, number, files


def _show(tables: Tables, args: ShowArtifact) -> ArtifactDetail:
    artifact, number, files = _files(tables, args)
    this = (artifact.id,)
    versions = tables.all(
        f"SELECT {_VERSION} FROM version WHERE artifact = ? ORDER BY 1 DESC", this
    )
    shares = tables.all(f"{_SHARES} WHERE artifact = ? ORDER BY expires, digest", this)
    return ArtifactDetail(
        **_summary_fields(artifact, versions[artifact.head - number]),
        entry=names.entry_of(files),
        files=[
            ArtifactFile(path, names.type_of(path), rows.content_of(tables, sha256).size, sha256)
            for path, sha256 in files.items()
        ],
        versions=[ArtifactVersion(**_version_fields(row)) for row in versions],
        shares=[ShareView(id, by, moment(until), holder) for id, by, until, holder in shares],
    )


def _locate(tables: Tables, args: OfFile) -> Located:
    """Return where one file is stored. Without a path, it is the file that is shown first."""
    artifact, number, files = _files(tables, args)
    path = args.path or names.entry_of(files)
    if path not in files:
        why = f"version {number} of {artifact.name} has no file {path!r}"
        raise Rejected("not_found", why, files=list(files))
    return Located(artifact.id, number, path, rows.content_of(tables, files[path]))


def _shared(tables: Tables, args: Names) -> ShareView:
    """Return the link whose token has the digest `args.names[0]`, or raise Rejected."""
    live = "JOIN artifact ON id = artifact WHERE digest = ? AND NOT trashed"
    if (row := tables.one(f"{_SHARES} {live}", args.names[:1])) is None:
        raise Rejected("not_found", "this link has ended")
    return ShareView(row[0], row[1], moment(row[2]), row[3])


def _contents(tables: Tables, args: Names) -> Contents:
    """Return the stored contents among these SHA-256s, and those of them that no version uses."""
    query = "SELECT sha256, unnamed_since FROM content WHERE sha256 = ?"
    found = [row for sha256 in args.names for row in tables.all(query, (sha256,))]
    known = {sha256: rows.content_of(tables, sha256) for sha256, _ in found}
    return Contents(known, [sha256 for sha256, since in found if since is not None])


def _strays(tables: Tables, args: Names) -> Strays:
    """Return the blob ids that the log does not know, and since when any blob has been unused."""
    known = "SELECT 1 FROM piece WHERE id = ?1 UNION ALL SELECT 1 FROM stray WHERE id = ?1"
    [(oldest,)] = tables.all(
        "SELECT min(since) FROM (SELECT min(since) AS since FROM stray UNION ALL"
        " SELECT min(unnamed_since) FROM content WHERE unnamed_since IS NOT NULL)"
    )
    return Strays([id for id in args.names if not tables.all(known, (id,))], oldest)


def _whole_log(tables: Tables, args: Struct) -> tuple[str, ...]:
    return ()


def _scope(tables: Tables, args: OfArtifact) -> tuple[str, ...]:
    return rows.scope_of(tables, args.artifact)


LIST: Final = Question(DOMAIN, "list", ListArtifacts, ArtifactList, _whole_log, _list)
SHOW: Final = Question(DOMAIN, "show", ShowArtifact, ArtifactDetail, _scope, _show, point=True)
LOCATE: Final = Question(DOMAIN, "locate", OfFile, Located, _scope, _locate, point=True, light=True)
SHARED: Final = Question(
    DOMAIN, "shared", Names, ShareView, _whole_log, _shared, point=True, light=True
)
CONTENTS: Final = Question(DOMAIN, "contents", Names, Contents, _whole_log, _contents)
STRAYS: Final = Question(DOMAIN, "strays", Names, Strays, _whole_log, _strays, point=True)
