"""`crewlet up`: run a node in the foreground."""

import importlib
import os
import sys
from pathlib import Path

import click

from crewlet.cli.common.early_signals import stop_was_asked
from crewlet.cli.common.options import COMPANY_FILE, data_option, output_option
from crewlet.cli.common.output import Output, encode

EPILOG = """\b
Examples:
  crewlet up                                  ./company.yaml, data in ./.crewlet
  crewlet up acme.yaml --data /var/lib/acme   another file and folder
  crewlet up acme.yaml --node node.yaml       with the node's own settings
  crewlet up --reload                         while you work on a Python handler
\b
Ctrl-C, SIGTERM or SIGHUP drains the node: no new turn starts and running turns may finish.
A second Ctrl-C or SIGTERM stops it at once. Unhandled messages stay in their mailboxes.
\b
A node with its own broker runs the file, and prints what changed since its last revision.
In a fleet the active revision takes precedence; --apply replaces it with the file.
\b
Exit codes: 0 stopped as asked, 1 failed, 2 a file or an option is wrong, 3 refused (another
process holds the data folder, or a node of an older protocol runs in the fleet), 75 a handler
blocked the event loop, 130 or 143 stopped at once by a second Ctrl-C or SIGTERM.
"""

_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)


@click.command(epilog=EPILOG)
@click.argument("company", required=False, type=_FILE, metavar="[COMPANY.yaml]")
@click.option("--node", type=_FILE, metavar="NODE.yaml", help="The settings of this node.")
@data_option
@click.option(
    "--port",
    type=click.IntRange(0, 65535),
    metavar="N",
    help="Port of the webhooks; 0 selects a free port. The node file has `dashboard.port`.",
)
@click.option("--apply", is_flag=True, help="Make the file the active revision of the company.")
@click.option(
    "--mode",
    type=click.Choice(("normal", "maintenance", "seal")),
    help="maintenance: append nothing to the tracker and the pages; seal: also stop their trim.",
)
@click.option(
    "--reload", is_flag=True, help="Restart when the file, or Python code in its folder, changes."
)
@click.option("--quiet", is_flag=True, help="Print only problems.")
@output_option
def up(
    company: Path | None,
    node: Path | None,
    data: Path,
    port: int | None,
    apply: bool,
    mode: str | None,
    reload: bool,
    quiet: bool,
    out: Output,
) -> int:
    """Run a company on this machine until you stop it.

    Without a file it takes ./company.yaml. If there is none, or the data folder holds the demo,
    the demo runs. With -o json or jsonl, the only output is one object with the process id and the
    data folder.
    """
    if reload:
        from crewlet.cli.running.reload import Reloader

        if company is None and not COMPANY_FILE.is_file():
            raise click.UsageError("--reload needs a company file; `crewlet init` writes one")
        options = {"node": node, "data": data, "port": port, "mode": mode, "output": out.format}
        words = [f"--{name}={value}" for name, value in options.items() if value is not None]
        words += (["--apply"] if apply else []) + (["--quiet"] if quiet else [])
        files = [company or COMPANY_FILE, *filter(None, [node])]
        return Reloader(["up", *words, "--", str(files[0])], files, data).run()
    if out.format != "table":
        out.one(encode({"pid": os.getpid(), "data": str(data.resolve())}))
        quiet = True
    _import_structlog_without_rich()
    from crewlet.node.console.foreground import run_foreground

    if (stopped := stop_was_asked()) is not None:
        return stopped
    if company is None and COMPANY_FILE.is_file():
        return run_foreground(
            COMPANY_FILE, node, data, port, quiet, apply=apply, mode=mode, or_demo=True
        )
    return run_foreground(company, node, data, port, quiet, apply=apply, mode=mode)


def _import_structlog_without_rich() -> None:
    """structlog imports rich if it can, which takes a twentieth of the start.

    It needs rich only for tracebacks with local variables, and a node never prints those.
    """
    if "rich" in sys.modules:
        return
    sys.modules["rich"] = None  # type: ignore[assignment]  # makes the import fail
    try:
        importlib.import_module("structlog")
    finally:
        del sys.modules["rich"]
