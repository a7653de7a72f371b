"""A Temporal workflow of one local activity, on the CLI's server with a SQLite file."""

import asyncio
import itertools
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import timedelta
from pathlib import Path
from typing import Final

from temporalio import activity, workflow
from temporalio.api.workflowservice.v1 import DescribeNamespaceRequest
from temporalio.client import Client
from temporalio.service import RPCError
from temporalio.worker import UnsandboxedWorkflowRunner, Worker

from benchmarks.load import Call
from benchmarks.peers.servers import HOST, POLL_S, READY_S, free_port, serving

QUEUE: Final = "benchmark"

PRAGMAS: Final = ("journal_mode=WAL", "synchronous=FULL")
"""The fastest way for SQLite to sync each commit."""


@activity.defn
async def step(text: str) -> None:
    return None


@workflow.defn
class Work:
    @workflow.run
    async def run(self, text: str) -> None:
        # A local activity is the cheapest durable step: it is not dispatched through the server.
        timeout = timedelta(seconds=60)
        await workflow.execute_local_activity(step, text, start_to_close_timeout=timeout)


@asynccontextmanager
async def on_sqlite(folder: Path, text: str) -> AsyncIterator[Call]:
    port, numbers = free_port(), itertools.count()
    command = (
        *("temporal", "server", "start-dev", "--headless", "--ip", HOST, "--port", str(port)),
        *("--db-filename", str(folder / "temporal.sqlite")),
        *(f"--sqlite-pragma={pragma}" for pragma in PRAGMAS),
        *("--dynamic-config-value", "frontend.enableServerVersionCheck=false"),
    )
    async with serving(command, port):
        client = await _connect(port)
        async with Worker(
            client,
            task_queue=QUEUE,
            workflows=[Work],
            activities=[step],
            workflow_runner=UnsandboxedWorkflowRunner(),
        ):
            yield lambda: client.execute_workflow(
                Work.run, text, id=f"work-{next(numbers)}", task_queue=QUEUE
            )


async def _connect(port: int) -> Client:
    """The server listens before it has registered its namespace."""
    request = DescribeNamespaceRequest(namespace="default")
    async with asyncio.timeout(READY_S):
        while True:
            try:
                client = await Client.connect(f"{HOST}:{port}")
                await client.workflow_service.describe_namespace(request)
            except RPCError, RuntimeError:
                await asyncio.sleep(POLL_S)
            else:
                return client
