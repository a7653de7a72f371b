"""`crewlet doctor`: tries the keys, models, programs, repositories, sandbox and tool servers."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import click
import msgspec

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import FAILED, OK, Failed
from crewlet.cli.common.node_client import NoNode, NoReply, ask
from crewlet.cli.common.options import company_argument, data_option, examples, output_option
from crewlet.cli.common.output import Output
from crewlet.cli.common.table import columns_of
from crewlet.cli.common.terminal import visible
from crewlet.common.wording import argument

if TYPE_CHECKING:
    from crewlet.node.doctor.findings import Finding


@click.command(
    epilog=examples(
        "doctor", "doctor acme.yaml --offline -o json", notes="Exit codes: 0 none failed, 1 some."
    )
)
@company_argument
@click.option("--offline", is_flag=True, help="Send no request to a model or another server.")
@data_option
@output_option
def doctor(company: Path, offline: bool, data: Path, out: Output) -> int:
    """Try the keys, models, programs, repositories and sandbox.

    Each model gets one request of a few tokens, outside the budgets. Tool servers are tried
    through the node, if one runs. `notify` gets a test.

    Each seat then goes through the preparation of a turn: its budget, a fresh checkout, `setup`,
    the repository's tools and `check`, in its own sandbox. Nothing is pushed.
    """
    import asyncio

    from crewlet import logs
    from crewlet.cli.setup.doctor_forge import forges
    from crewlet.cli.setup.doctor_turns import try_turns
    from crewlet.cli.setup.doctor_warnings import warnings_about
    from crewlet.cli.setup.notices import send_test
    from crewlet.company import load_company
    from crewlet.node.doctor.findings import Finding, findings

    found: list[Finding] = []
    folder = company.absolute().parent

    def add(one: Finding) -> None:
        found.append(one)
        if out.format == "table":
            first, *output = one.detail.split("\n")
            lines = [f"{one.state:<8} {one.check}: {first}"]
            lines += [f"{'':<8} | {line.expandtabs()}" for line in output]
            if one.fix:
                lines.append(f"{'':<8} fix: {one.fix}")
            sink.write_text("".join(f"{visible(line)}\n" for line in lines))

    async def run() -> None:
        async for one in findings(company, offline=offline, data=data):
            add(one)
        if _has_valid_file(found):
            async for line in forges(load_company(company), offline=offline):
                add(Finding(*line))
        # A turn is tried only if the file, the sandbox and the repositories work.
        needed = (one for one in found if one.check.startswith(("file", "sandbox", "repository")))
        if all(one.state != "failed" for one in needed):
            await try_turns(load_company(company), folder, add, offline=offline, node_data=data)

    logs.configure(quiet=True)
    asyncio.run(run())
    if _has_valid_file(found):
        for one in warnings_about(load_company(company), folder, data):
            add(one)
        if not offline:
            add(send_test(company))
        servers = _without_node(company, data, offline) if offline else _tool_servers(company, data)
        for one in servers:
            add(one)
    if out.format != "table":
        out.rows(map(msgspec.json.encode, found), columns_of("state check detail fix"))
    return FAILED if any(one.state == "failed" for one in found) else OK


def _has_valid_file(found: list[Finding]) -> bool:
    return any((one.state, one.check) == ("ok", "file") for one in found)


def _without_node(file: Path, data: Path, offline: bool) -> list[Finding]:
    """Try the tool servers from this process, because no node runs or `offline` is set."""
    import asyncio

    from crewlet.cli.setup.doctor_turns import try_tool_servers
    from crewlet.company import load_company

    folder = file.absolute().parent
    return asyncio.run(try_tool_servers(load_company(file), folder, data, offline=offline))


def _tool_servers(file: Path, data: Path) -> Iterator[Finding]:
    """Try each seat's tool servers through the running node, or without one if none runs."""
    from crewlet.agents.tools.folders import Folders
    from crewlet.company import load_company
    from crewlet.node.doctor.findings import Finding

    folders = Folders(file.absolute().parent, data)
    for seat in (seat for seat in load_company(file).agents() if seat.tools):
        check = f"tools of {seat.handle}"
        fix = f"`crewlet tools ls {seat.handle}` has the details"
        try:
            rows = [*map(json.loads, ask(data, "tools.ls", {"handle": seat.handle}, is_slow=True))]
        except NoNode:
            yield from _without_node(file, data, offline=False)
            return
        except Failed as error:
            apply = f"crewlet apply {argument(str(file))}"
            yield Finding("failed", check, str(error), fix if isinstance(error, NoReply) else apply)
            continue
        errors = [row["problem"] for row in rows if row.get("level") == "error"]
        yield from (Finding("failed", check, text, fix) for text in errors)
        if not errors:
            yield Finding("ok", check, ", ".join(server.name for server in seat.tools))
            for spec in (spec for spec in seat.tools if spec.address.command):
                yield Finding("ok", f"tool server {spec.name}", folders.describe(spec, seat.handle))
