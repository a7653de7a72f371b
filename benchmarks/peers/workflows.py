"""DBOS, Temporal and calls of a seat as subjects of `turns`: one step that does nothing.

`python -m benchmarks.peers.workflows NAME LOAD` is the peer's process. It starts the peer's server,
runs the worker and the callers, and prints the figures as JSON. The callers use the peer's client
directly, so only the peer behind a webhook parses HTTP and checks a signature.
"""

import asyncio
import importlib
import shutil
import sys
import tempfile
from asyncio.subprocess import PIPE
from collections.abc import Mapping
from importlib.util import find_spec
from pathlib import Path
from typing import Final, NamedTuple

import msgspec
import psutil

from benchmarks import load
from benchmarks.load import Figure, Load

INPUT: Final = "x" * 500


class Peer(NamedTuple):
    """`opener` is `module:function`; `package` and `programs` have to be installed."""

    opener: str
    package: str
    programs: tuple[str, ...] = ()


PEERS: Final[Mapping[str, Peer]] = {
    "crewlet, request": Peer("embedded_node:requests", "crewlet"),
    "crewlet, request with id": Peer("embedded_node:named_requests", "crewlet"),
    "crewlet, AsyncClient on the socket": Peer("socket_client:requests", "crewlet"),
    "crewlet, AsyncClient, company of init": Peer("socket_client:after_init", "crewlet"),
    "crewlet, Client from threads": Peer("socket_client:threads", "crewlet"),
    "dbos, sqlite": Peer("dbos_app:on_sqlite", "dbos"),
    "dbos, postgres": Peer("dbos_app:on_postgres", "dbos", ("initdb", "postgres")),
    "dbos, postgres, webhook": Peer("dbos_webhook:on_postgres", "dbos", ("initdb", "postgres")),
    "temporal, sqlite": Peer("temporal_app:on_sqlite", "temporalio", ("temporal",)),
}


def missing(subject: str) -> str:
    """Why the peer cannot run here; empty if it can."""
    peer = PEERS[subject]
    if find_spec(peer.package) is None:
        return "not installed (pip install '.[bench]')"
    absent = [program for program in peer.programs if shutil.which(program) is None]
    return f"no {absent[0]} on the PATH" if absent else ""


async def measure(subject: str, wanted: Load) -> list[Figure]:
    """Run the peer in a new process. RuntimeError if that fails."""
    command = (sys.executable, "-m", __name__, subject, msgspec.json.encode(wanted).decode())
    child = await asyncio.create_subprocess_exec(*command, stdout=PIPE)
    printed, _ = await child.communicate()
    if child.returncode:
        raise RuntimeError(f"{subject} ended with exit code {child.returncode}")
    return msgspec.json.decode(printed.splitlines()[-1], type=list[Figure])


async def _run(subject: str, wanted: Load) -> list[Figure]:
    module, _, function = PEERS[subject].opener.partition(":")
    opener = getattr(importlib.import_module(f"benchmarks.peers.{module}"), function)
    with tempfile.TemporaryDirectory() as folder:
        async with opener(Path(folder), INPUT) as call:
            return await load.measure(call, wanted, psutil.Process())


if __name__ == "__main__":
    figures = asyncio.run(_run(sys.argv[1], msgspec.json.decode(sys.argv[2], type=Load)))
    print(msgspec.json.encode(figures).decode())
