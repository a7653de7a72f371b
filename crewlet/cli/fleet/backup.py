"""`crewlet backup` and `crewlet restore`: a copy of all that a fleet stores."""

import contextlib
import json
import shlex
import shutil
import sys
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click
import msgspec

from crewlet.cli.common.exits import PARTIAL, REFUSED, USAGE, Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import data_option, examples, output_option
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.table import columns_of
from crewlet.cli.common.terminal import visible
from crewlet.cli.fleet.retention import size_text
from crewlet.common import disk

if TYPE_CHECKING:
    from crewlet.storage.statelog.domain import Domain
    from crewlet.storage.statelog.retention.backup import Manifest

_FOLDER: Final = click.Path(file_okay=False, path_type=Path)
_COLUMNS: Final = columns_of("log until bytes")

NEXT_STEPS: Final = (
    "Start the node and run `crewlet retention status`. If it shows `wrong_stream` or "
    "`below_floor`, the broker cannot continue this copy: run `crewlet retention re-anchor LOG`."
)
_LOGS_ONLY: Final = (
    "Only the state logs were restored. Waiting messages, budgets, pauses, approvals, tokens, "
    "memory, conversation logs and the files of artifacts are as the broker has them: lost, if it "
    "was lost. {why}"
)
_LOST: Final = """\
Start this node first, with the id {node}: under another id, its turns and spend are missing from
the history. Then start the fleet's other nodes with empty data folders. A broker that still has
its streams is left as it is. Otherwise this is lost or set back:
- all that happened after {began}; ask the vendors for later webhooks
- turns that ran or waited then run again, and may repeat what they have done since
- so do delayed tasks that have been due since then, and each such schedule fires once more
- money that was spent since then is not counted in the budgets
- tokens and shares that were revoked and people who were disabled since then are valid again
- the history of each other node that does not return with its id
- commits that were not pushed, and the sessions of agent programs"""


@click.command(epilog=examples("backup backups/monday", "backup --verify backups/monday"))
@click.argument("folder", type=_FOLDER)
@click.option("--verify", is_flag=True, help="Only check an existing backup; needs no node.")
@click.option("--no-events", is_flag=True, help="Leave out the history of events.")
@data_option
@output_option
def backup(folder: Path, verify: bool, no_events: bool, data: Path, out: Output) -> None:
    """Copy all that a running company stores into a new folder.

    It has the state logs, waiting messages, budgets, pauses, approvals, memory, conversation logs,
    revisions and tokens. Each file is checked after it is written. A damaged part is left out and
    named, and the exit code is then 4.
    """
    from crewlet.storage.statelog.retention import backup as backups

    if verify:
        manifest = backups.verify(folder, _domains())
    else:
        manifest = _back_up(data, folder, events=not no_events)
    _print(manifest, out)
    if manifest.began is not None:
        span_s = (manifest.created - manifest.began).total_seconds()
        _warn(f"the parts are not of one instant: they were copied within {span_s:.1f} s")
    if manifest.missing:
        raise Failed(_missing_parts_text(manifest), PARTIAL)
    _warn("the backup is complete, and each file has been checked")


def _missing_parts_text(manifest: Manifest) -> str:
    parts = "; ".join(f"{part} ({problem})" for part, problem in manifest.missing.items())
    return f"the backup has all but {parts}. Keep an earlier backup for that"


def _collect(data: Path, folder: Path, *, events: bool) -> Iterator[bytes]:
    """Have the node write a backup into a scratch folder. It yields a row for each part."""
    into = str(folder.absolute()).encode(errors="replace").decode()
    return ask(data, "backup.collect", {"events": events, "into": into}, follow=True)


def _back_up(data: Path, folder: Path, *, events: bool) -> Manifest:
    """Make a backup in the empty `folder`, verify it, and tell the fleet of it.

    The fleet may then trim its state logs up to the backup. After a failure the folder is empty.
    """
    from crewlet.storage.statelog.retention import backup as backups

    if folder.exists() and any(folder.iterdir()):
        raise Failed(f"{folder} is not empty; name a new folder", USAGE)
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    faults: dict[str, str] = {}
    scratch = None
    try:
        for row in _collect(data, folder, events=events):
            step = json.loads(row)
            scratch = Path(step["dir"])
            faults[step["part"]] = step["fault"]
            if sys.stderr.isatty():
                click.echo(f"copied {step['part']}, {size_text(step['bytes'])}", err=True)
        if scratch is None:
            raise Failed("this node stores nothing on disk, so there is nothing to copy", REFUSED)
        _move(scratch, folder)
        manifest = backups.verify(folder, _domains())
    except BaseException:
        for path in folder.iterdir():
            path.unlink()
        raise
    finally:
        if scratch is not None:
            shutil.rmtree(scratch, ignore_errors=True)
    for entry in manifest.logs:
        if faults[entry.log]:
            _warn(f"the copy of {entry.log} does not fit its log: {faults[entry.log]}")
            continue
        done = {"log": entry.log, "identity": entry.identity, "position": entry.position}
        try:
            list(ask(data, "retention.backed-up", msgspec.to_builtins(done)))
        except Failed as error:
            _warn(f"the backup of {entry.log} is whole, but the fleet has not noted it: {error}")
    return manifest


def _move(source: Path, target: Path) -> None:
    """Move a backup's files. The manifest goes last, so only a complete backup has one."""
    from crewlet.storage.statelog.retention import backup as backups
    from crewlet.storage.statelog.retention import files

    for path in sorted(source.iterdir(), key=lambda one: one.name == backups.MANIFEST):
        try:
            path.rename(target / path.name)
        except OSError:  # another file system
            with _progress(path.name, path.stat().st_size) as progress:
                files.copy(path, target / path.name, progress)
    disk.flush_named(*target.iterdir())


@click.command(epilog=examples("restore backups/monday --data /var/lib/acme"))
@click.argument("folder", type=_FOLDER)
@click.option("--log", "only", metavar="LOG", help="Restore only this log.")
@click.option("--replace", is_flag=True, help="Set aside the copies that the node has.")
@data_option
@output_option
def restore(folder: Path, only: str | None, replace: bool, data: Path, out: Output) -> None:
    """Restore a backup to a stopped node, and list what is lost.

    An empty folder gets everything, and its node fills an empty broker when it starts. With
    --replace or --log only the state logs are restored, and a broker is never overwritten.
    """
    from crewlet.broker.jetstream.rewind import STREAM as OWNERSHIP
    from crewlet.node.data_folder import DataFolder
    from crewlet.node.stores.state_logs import COPIES_FOLDER
    from crewlet.storage.statelog.retention import backup as backups

    domains = _domains()
    manifest = backups.verify(folder, domains)
    # Without the leases' stream, restore no stream: the others' rows name revisions of the lost
    # leases, and would bar new ones.
    if OWNERSHIP in manifest.missing:
        manifest = msgspec.structs.replace(manifest, streams=())
    entries = tuple(entry for entry in manifest.logs if only in (None, entry.log))
    if only is not None and not entries:
        names = ", ".join(entry.log for entry in manifest.logs)
        raise Failed(f"the backup has no log {only!r}; it has: {names}", USAGE)
    held = DataFolder(data)
    held.hold()
    try:
        for entry in () if replace else entries:
            backups.check_replaceable(data / COPIES_FOLDER, domains[entry.log])
        # With --replace, the folder keeps the streams that it has. If it has none, they are
        # restored, because a restore that was cut off is run again with --replace.
        restores_streams = only is None and (not replace or not any(data.glob("*/jetstream")))
        if restores_streams and manifest.streams:
            with _progress("streams", sum(one.bytes for one in manifest.streams)) as progress:
                backups.stage(folder, manifest, data, progress)
        for entry in entries:
            with _progress(entry.log, entry.bytes) as progress:
                aside = backups.restore(
                    folder, entry, data / COPIES_FOLDER, datetime.now(UTC), progress
                )
            if aside is not None:
                _warn(f"the previous copy of {entry.log} is now {aside}")
        disk.flush_named(*data.iterdir())
    finally:
        held.release()
    streams = manifest.streams if restores_streams else ()
    _print(msgspec.structs.replace(manifest, logs=entries, streams=streams), out)
    if manifest.missing:
        _warn(_missing_parts_text(manifest))
    if streams:
        click.echo(_LOST.format(node=manifest.node, began=f"{manifest.began:%F %T %Z}"), err=True)
        for handle, server in manifest.logins:
            command = f"crewlet tools login {shlex.quote(handle)} {shlex.quote(server)}"
            click.echo(f"- a tool's login: run `{command}`", err=True)
        for line in schedules_due(manifest, datetime.now(UTC)):
            click.echo(f"- {visible(line)}", err=True)
    else:
        why = "For those, restore into an empty data folder." if manifest.streams else ""
        click.echo(f"{_LOGS_ONLY.format(why=why).strip()}\n{NEXT_STEPS}", err=True)


def schedules_due(manifest: Manifest, now: datetime) -> Iterator[str]:
    """Describe the schedules that the restored node fires at once, though they may have run."""
    from crewlet.company.cron import instants
    from crewlet.features.work.schedule.scheduler import TICK_S

    # The scheduler may not yet have seen a time that lay just before the backup.
    last_tick = (manifest.began or manifest.created) - timedelta(seconds=TICK_S)
    for one in manifest.schedules:
        shift = timedelta(seconds=one.shift_s)
        first = next(instants(one.cron, one.zone, last_tick - shift), None)
        if first is not None and first + shift <= now:
            yield (
                f"the schedule {one.name!r} of {one.scope} has been due since "
                f"{first + shift:%F %T %Z}, and fires again at the start"
            )


def _domains() -> Mapping[str, Domain]:
    from crewlet.node.features import logs_of

    return {one.name: one.parts().domain for one in logs_of()}


def _print(manifest: Manifest, out: Output) -> None:
    if out.format != "table":
        out.one(encode(manifest))
        return
    rows = [{**msgspec.to_builtins(one), "position": str(one.position)} for one in manifest.logs]
    if streams := manifest.streams:
        size = sum(one.bytes for one in streams)
        until = max(one.at for one in streams)
        rows.append({"log": f"{len(streams)} streams", "until": until, "bytes": size})
    out.rows(map(encode, rows), _COLUMNS)


@contextlib.contextmanager
def _progress(log: str, size: int) -> Iterator[Callable[[int], None]]:
    """A bar on a terminal, and nothing elsewhere."""
    if not sys.stderr.isatty():
        yield lambda _: None
        return
    label = f"{log}, {size_text(size)}"
    with click.progressbar(length=size, label=label, file=sys.stderr) as bar:
        yield bar.update


def _warn(text: str) -> None:
    click.echo(f"crewlet: {text}", err=True)
