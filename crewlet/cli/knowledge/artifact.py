"""`crewlet artifact`: publish, fetch, share and delete artifacts."""

import hashlib
import sys
from base64 import b64decode, b64encode
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import FAILED, REFUSED, USAGE, Failed
from crewlet.cli.common.groups import OrderedGroup
from crewlet.cli.common.options import examples
from crewlet.cli.common.output import Output, encode, note
from crewlet.cli.common.state import Json, StateCall, read_options, write_options
from crewlet.cli.common.table import columns_of
from crewlet.cli.common.terminal import visible, visible_lines
from crewlet.cli.knowledge.page_options import given
from crewlet.common import disk
from crewlet.common.wording import counted

ARTIFACTS: Final = columns_of(
    "id key title version at by item file_count:files size",
    free="title",
    spare="size file_count by",
)
VERSIONS: Final = columns_of(
    "version at by item turn title note", free="note", spare="turn item title"
)
FILES: Final = columns_of("path size type sha256", free="path", spare="sha256 type")
WRITTEN: Final = columns_of("id key version outcome url", spare="outcome")

artifact_argument = click.argument("artifact")
version_option = click.option("--version", type=int, metavar="N", help="Default: the latest.")


def _rows(out: Output, rows: Any, columns: Any) -> None:
    """Print rows. In a table, their time `at` is cut to whole seconds."""
    if out.format == "table":
        rows = ({**row, "at": f"{row['at'][:19]}Z"} for row in rows)
    out.rows(map(encode, rows), columns)


@click.command("ls", epilog=examples("artifact ls", "artifact ls --item ENG-7"))
@click.option("--item", metavar="KEY", help="Only those published for this item.")
@click.option("--owner", metavar="NAME", help="Only those that this seat or person began.")
@click.option("--trashed", is_flag=True, help="List the trash instead.")
@read_options
def ls(call: StateCall, out: Output, **filters: Any) -> None:
    """List the artifacts, the latest first."""

    def every(after: str | None = "") -> Iterator[Json]:
        while after is not None:
            reply = call("artifact.ls", {**given(filters), "limit": 500, "after": after})
            yield from reply["artifacts"]
            after = reply["next"]

    _rows(out, every(), ARTIFACTS)


@click.command("show", epilog=examples("artifact show weekly-report"))
@artifact_argument
@version_option
@read_options
def show(call: StateCall, out: Output, **args: Any) -> None:
    """List an artifact's files and versions."""
    artifact = call("artifact.show", given(args))
    if out.format != "table":
        out.one(encode(artifact))
        return
    state = " (in the trash)" if artifact["trashed"] else ""
    links = f", {counted(len(artifact['shares']), 'link')}" if artifact["shares"] else ""
    heading = (
        f"{artifact['title']}{state}  id {artifact['id']}, version {artifact['version']}{links}"
    )
    sink.write_text(f"{visible(heading)}\n\n")
    out.rows(map(encode, artifact["files"]), FILES)
    sink.write_text("\n")
    _rows(out, artifact["versions"], VERSIONS)


@click.command(
    "get", epilog=examples("artifact get weekly-report --to report/", "artifact get sales q3.csv")
)
@artifact_argument
@click.argument("path", required=False)
@version_option
@click.option(
    "--to", type=click.Path(file_okay=False, path_type=Path), help="Save the files in this folder."
)
@click.option("--force", is_flag=True, help="Replace files that differ.")
@read_options
def get(
    call: StateCall, out: Output, path: str | None, to: Path | None, force: bool, **args: Any
) -> None:
    """Print a file, or save all files in a folder."""
    artifact = call("artifact.show", given(args))
    files = {file["path"]: file for file in artifact["files"]}
    if path is not None and path not in files:
        raise Failed(f"there is no file {path!r}; there are: {', '.join(files)}", REFUSED)
    if to is None:
        if path is None and len(files) > 1:
            note(f"this is {artifact['entry']}; --to FOLDER saves all {len(files)} files")
        _print(_fetched(call, artifact, files[path or artifact["entry"]]))
        return
    chosen = [files[path]] if path else list(files.values())
    try:
        for file in _to_save(chosen, to, force=force):
            data = _fetched(call, artifact, file)
            target = to / file["path"]
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_bytes(data)
        disk.flush_named(*(to / file["path"] for file in chosen))
    except OSError as error:
        raise Failed(f"{error.filename} cannot be written: {error.strerror}", FAILED) from None
    out.rows(map(encode, chosen), FILES)


def _to_save(files: list[Json], folder: Path, *, force: bool) -> list[Json]:
    """Return the files that `folder` lacks or has with other content.

    Raises Failed if one would be written outside it, or would replace a file without `force`.
    """
    wanted = []
    for file in files:
        target = folder / file["path"]
        if not target.resolve().is_relative_to(folder.resolve()):
            raise Failed(f"{target} is a link that leads out of {folder}", REFUSED)
        if not target.exists() or hashlib.sha256(target.read_bytes()).hexdigest() != file["sha256"]:
            if target.exists() and not force:
                raise Failed(f"{target} exists and differs; --force replaces it", REFUSED)
            wanted.append(file)
    return wanted


def _fetched(call: StateCall, artifact: Json, file: Json) -> bytes:
    """Download one file of an artifact, part by part."""
    which = {"artifact": artifact["id"], "version": artifact["version"], "path": file["path"]}
    parts: list[bytes] = []
    offset: int | None = 0
    while offset is not None:
        reply = call("artifact.read", {**which, "offset": offset})
        parts.append(b64decode(reply["base64"]))
        offset = reply["next_offset"]
    return b"".join(parts)


def _print(data: bytes) -> None:
    """A pipe gets the exact bytes; a terminal gets text without control characters."""
    if not sys.stdout.isatty():
        sink.write(data)
    elif b"\0" in data:
        raise Failed("the file is not text; save it with --to FOLDER", USAGE)
    else:
        text = data.decode(errors="replace").replace("\r\n", "\n")
        sink.write_text(visible_lines(text).removesuffix("\n") + "\n")


@click.command(
    "publish",
    epilog=examples(
        "artifact publish report/ --key weekly-report --title 'Weekly report'",
        "artifact publish chart.png --item ENG-7",
    ),
)
@click.argument("paths", nargs=-1, required=True, type=click.Path(exists=True, path_type=Path))
@click.option("--title", metavar="TITLE", help="Default: the earlier title, else the key.")
@click.option("--key", metavar="KEY", help="Add a version to this artifact, or create it.")
@click.option("--base-version", type=int, metavar="N", help="Refuse if N is not the latest.")
@click.option("--item", metavar="KEY", help="Show it in this item's thread.")
@click.option("-m", "--note", metavar="TEXT", help="Say what has changed.")
@write_options
def publish(call: StateCall, out: Output, paths: tuple[Path, ...], **args: Any) -> None:
    """Publish files, or the contents of a folder."""
    upload = replace(call, options={})
    files = [_file_entry(upload, path, data) for path, data in _read(paths).items()]
    reply = call("artifact.publish", {**given(args), "files": files})
    for warning in reply.get("warnings", ()):
        note(visible(warning))
    out.written(reply, WRITTEN)


def attached(call: StateCall, paths: tuple[Path, ...], item: str = "") -> Iterator[str]:
    """Store each file as an attachment, and yield the Markdown that links it."""
    from crewlet.features.artifacts.files import names

    upload = replace(call, options={})
    for path, data in _read(paths).items() if paths else ():
        title = path.replace("[", "").replace("]", "")[:200]
        about = {"title": title, "item": item, "note": names.ATTACHMENT}
        # The key makes a repeated command link the same artifact, as `--op-id` needs.
        digest = hashlib.sha256(f"{item} {path} ".encode() + data).hexdigest()
        about["key"] = f"attached-{digest[:24]}"
        stored = upload("artifact.publish", {**about, "files": [_file_entry(upload, path, data)]})
        if "id" not in stored:
            raise Failed(f"{path} is not stored yet; run the command again", FAILED)
        is_picture = Path(path).suffix.lower() in (".png", ".jpg", ".jpeg", ".gif", ".webp")
        yield f"{'!' if is_picture else ''}[{title}](#/artifacts/{stored['id']})"


def _read(paths: tuple[Path, ...]) -> Mapping[str, bytes]:
    from crewlet.features.artifacts.files import folder, names
    from crewlet.storage.statelog.domain import Rejected

    try:
        real = [path.resolve() for path in paths]
        files = [one for path in real for one in folder.read_folder(path.parent, path.name).items()]
        names.check_paths([path for path, _ in files])
        names.check_sizes({path: len(data) for path, data in files})
    except Rejected as error:
        raise Failed(str(error), USAGE) from None
    return dict(files)


def _file_entry(call: StateCall, path: str, data: bytes) -> Json:
    """Return a file's entry for `artifact.publish`.

    A small file's bytes are in the entry. A larger one is uploaded now, and the entry lists its
    parts.
    """
    from crewlet.features.artifacts.files.names import MAX_FILES, PART_BYTES

    if len(data) <= PART_BYTES // MAX_FILES:
        return {"path": path, "base64": b64encode(data).decode()}
    if sys.stderr.isatty():
        note(f"uploading {visible(path)}, {len(data) / 2**20:.1f} MiB")
    parts = (b64encode(data[at : at + PART_BYTES]) for at in range(0, len(data), PART_BYTES))
    try:
        replies = [call("artifact.upload", {"base64": part.decode()}) for part in parts]
    except Failed as error:
        raise Failed(f"{path}: {str(error).splitlines()[0]}", error.code) from None
    return {"path": path, "parts": [reply["sha256"] for reply in replies]}


@click.command(
    "share", epilog=examples("artifact share weekly-report --days 30", "artifact share q3 --revoke")
)
@artifact_argument
@click.option("--days", type=float, metavar="N", help="How long the link works (7; at most 365).")
@click.option("--revoke", is_flag=True, help="End all links to the artifact.")
@write_options
def share(call: StateCall, out: Output, revoke: bool, **args: Any) -> None:
    """Print a link that shows the latest version without a login."""
    reply = call("artifact.revoke" if revoke else "artifact.share", given(args))
    if out.format != "table":
        out.one(encode(reply))
    elif revoke:
        note(f"ended {counted(reply.get('revoked', 0), 'link')}")
    else:
        sink.write_text(f"{reply['url']}\n")


@click.command("trash", epilog=examples("artifact trash weekly-report"))
@artifact_argument
@write_options
def trash(call: StateCall, out: Output, artifact: str) -> None:
    """Move an artifact to the trash, where its links do not work."""
    out.written(call("artifact.set", {"artifact": artifact, "trashed": True}), WRITTEN[:-1])


@click.command("restore", epilog=examples("artifact restore weekly-report"))
@artifact_argument
@write_options
def restore(call: StateCall, out: Output, artifact: str) -> None:
    """Take an artifact out of the trash."""
    out.written(call("artifact.set", {"artifact": artifact, "trashed": False}), WRITTEN[:-1])


@click.command("purge", epilog=examples("artifact purge weekly-report --yes"))
@artifact_argument
@click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation.")
@write_options
def purge(call: StateCall, out: Output, artifact: str, yes: bool) -> None:
    """Delete an artifact in the trash with all its versions, for good."""
    if not yes:
        confirm_deletion(f"{artifact} with all its versions")
    out.written(call("artifact.purge", {"artifact": artifact}), columns_of("id outcome"))


def confirm_deletion(what: str) -> None:
    if not sys.stdin.isatty():
        raise Failed("this cannot be undone; confirm it with --yes", REFUSED)
    if not click.confirm(f"Delete {visible(what)}?", err=True):
        raise Failed("nothing was deleted", REFUSED)


artifact = OrderedGroup(
    "artifact",
    help="Files that agents and people publish. ARTIFACT is an id or a key.",
    short_help="Files that agents and people publish.",
    commands=[ls, show, get, publish, share, trash, restore, purge],
)
