"""Runs three nodes of one company on this machine and prints their logs.

Usage: `python fleet.py [DATA]`; the data folders are below DATA (default .fleet). Ctrl-C drains all
nodes together. A second Ctrl-C kills them.
"""

import asyncio
import contextlib
import os
import secrets
import shlex
import signal
import sys
from pathlib import Path

HERE = Path(__file__).parent
NODES = ("node-1", "node-2", "node-3")
STOP_S = 45.0
"""Longer than a drain may take (drain_timeout_s, 30 s)."""


def secret_of(data: Path) -> str:
    """Return the cluster secret. Create it, with mode 0600, on the first run."""
    path = data / "cluster.secret"
    with contextlib.suppress(FileExistsError):
        with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w") as file:
            file.write(secrets.token_hex(32))
    return path.read_text().strip()


def command(name: str, data: Path) -> list[str]:
    files = (HERE / "company.yaml", "--node", HERE / f"{name}.yaml", "--data", data / name)
    return [sys.executable, "-m", "crewlet", "up", *map(str, files)]


async def start(name: str, data: Path, env: dict[str, str]) -> asyncio.subprocess.Process:
    return await asyncio.create_subprocess_exec(
        *command(name, data),
        env=env,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        start_new_session=True,  # this script forwards Ctrl-C
    )


async def show(name: str, node: asyncio.subprocess.Process, data: Path) -> None:
    assert node.stdout is not None
    async for line in node.stdout:
        print(f"{name} | {line.decode(errors='replace').rstrip()}", flush=True)
    print(f"{name} | ended with {await node.wait()}", flush=True)
    if node.returncode:
        secret = f"CREWLET_CLUSTER_SECRET=$(cat {shlex.quote(str(data / 'cluster.secret'))})"
        print(f"{name} | to start it again: {secret} {shlex.join(command(name, data))}", flush=True)


async def stop(nodes: dict[str, asyncio.subprocess.Process]) -> None:
    """Signal all nodes at once: their brokers then keep a majority until the last has drained."""
    for node in nodes.values():
        if node.returncode is None:
            node.send_signal(signal.SIGINT)
    try:
        await asyncio.wait_for(asyncio.gather(*(node.wait() for node in nodes.values())), STOP_S)
    except TimeoutError:
        kill_all(nodes)


def kill_all(nodes: dict[str, asyncio.subprocess.Process]) -> None:
    for node in nodes.values():
        if node.returncode is None:
            node.kill()


async def main(data: Path) -> int:
    env = {**os.environ, "CREWLET_CLUSTER_SECRET": secret_of(data), "PYTHONUNBUFFERED": "1"}
    stop_requested, loop = asyncio.Event(), asyncio.get_running_loop()
    nodes = {name: await start(name, data, env) for name in NODES}
    shown = [asyncio.create_task(show(name, node, data)) for name, node in nodes.items()]

    def on_signal() -> None:
        if stop_requested.is_set():
            kill_all(nodes)
        stop_requested.set()

    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, on_signal)
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
        loop.add_signal_handler(signal.SIGHUP, stop_requested.set)
    all_ended = asyncio.gather(*shown)
    stop_waiter = asyncio.create_task(stop_requested.wait())
    await asyncio.wait({stop_waiter, all_ended}, return_when=asyncio.FIRST_COMPLETED)
    await stop(nodes)
    await all_ended
    return 0 if stop_requested.is_set() else 1


if __name__ == "__main__":
    folder = Path(sys.argv[1] if len(sys.argv) > 1 else ".fleet").absolute()
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    sys.exit(asyncio.run(main(folder)))
