"""A DBOS workflow of one step, on SQLite or PostgreSQL. Both sync each commit by default."""

import asyncio
import os
import secrets
import shutil
from asyncio.subprocess import DEVNULL
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import psycopg
from dbos import DBOS

from benchmarks.load import Call
from benchmarks.peers.servers import HOST, POLL_S, READY_S, free_port, serving


@DBOS.step()
async def step(text: str) -> None:
    return None


@DBOS.workflow()
async def work(text: str) -> None:
    await step(text)


@asynccontextmanager
async def on_sqlite(folder: Path, text: str) -> AsyncIterator[Call]:
    async with launched(f"sqlite:///{folder / 'dbos.sqlite'}", text) as call:
        yield call


@asynccontextmanager
async def on_postgres(folder: Path, text: str) -> AsyncIterator[Call]:
    async with postgres(folder) as url, launched(url, text) as call:
        yield call


@asynccontextmanager
async def postgres(folder: Path) -> AsyncIterator[str]:
    """Yield the URL of a new server."""
    user = "nobody" if os.geteuid() == 0 else None  # PostgreSQL refuses to run as root
    port, password, data = free_port(), secrets.token_hex(16), str(folder / "data")
    (folder / "password").write_text(password)
    if user:
        shutil.chown(folder, user)
    initdb = await asyncio.create_subprocess_exec(
        *("initdb", "-D", data, "-U", "bench", "-E", "UTF8", "-A", "scram-sha-256", "--no-sync"),
        f"--pwfile={folder / 'password'}",
        stdout=DEVNULL,
        user=user,
    )
    if await initdb.wait():
        raise RuntimeError(f"initdb ended with exit code {initdb.returncode}")
    url = f"postgresql://bench:{password}@{HOST}:{port}/postgres"
    command = ("postgres", "-D", data, "-h", HOST, "-p", str(port), "-k", "")
    async with serving(command, port, user):
        await _accepting_logins(url)
        yield url


async def _accepting_logins(url: str) -> None:
    """PostgreSQL listens before it has started up."""
    async with asyncio.timeout(READY_S):
        while True:
            try:
                connection = await psycopg.AsyncConnection.connect(url)
            except psycopg.OperationalError:
                await asyncio.sleep(POLL_S)
            else:
                await connection.close()
                return


@asynccontextmanager
async def launched(url: str, text: str) -> AsyncIterator[Call]:
    DBOS(config={"name": "benchmark", "system_database_url": url, "log_level": "ERROR"})
    DBOS.launch()
    try:
        yield lambda: work(text)  # called directly: a DBOS queue would add its polling interval
    finally:
        DBOS.destroy()
