"""Runs the node's threads and processes in line, so that a story needs no real time and repeats.

Git and the check are the real programs. Only their guards against a dying node are left out.
"""

import asyncio
import os
import subprocess
from contextlib import ExitStack, contextmanager
from unittest import mock

from actors.system.virtual import VirtualLoop
from crewlet.agents.processes.run import ProcessResult

CHECK = "test -d . # the check"
DATES = ("GIT_AUTHOR_DATE", "GIT_COMMITTER_DATE")
STARTS_PROCESSES = (
    "crewlet.agents.workspaces.git",
    "crewlet.features.coding.tools.shell",
    "crewlet.features.landing.checks.git.cache",
)


class InlineLoop(VirtualLoop):
    def run_in_executor(self, executor, func, *args):
        future = self.create_future()
        try:
            self.call_soon(_resolve, future, func(*args))
        except Exception as error:
            future.set_exception(error)
        return future


def _resolve(future, result):
    if not future.done():
        future.set_result(result)


class Processes:
    """A check waits while `checks_run` is clear. `aliases` maps a repository's URL to a folder.

    `after` is awaited when a process has ended, and `now` dates the commits."""

    def __init__(self, now, after):
        self._now, self._after = now, after
        self.checks_run = asyncio.Event()
        self.checks_run.set()
        self.aliases = {}

    @contextmanager
    def inline(self):
        with ExitStack() as patches:
            for module in STARTS_PROCESSES:
                patches.enter_context(mock.patch(f"{module}.run_process", self._run))
            yield

    async def _run(self, argv, variables, folder, *, stdin=b"", **limits):
        if any(CHECK in word for word in argv):
            await self.checks_run.wait()
        aliases = (f"'url.{path}.insteadOf={url}'" for url, path in self.aliases.items())
        local = {"GIT_ALLOW_PROTOCOL": "file", "GIT_CONFIG_PARAMETERS": " ".join(aliases)}
        await asyncio.sleep(0)
        dates = dict.fromkeys(DATES, f"{self._now().timestamp():.0f} +0000")
        done = _run(argv, env={**variables, **local, **dates}, cwd=folder, input=stdin)
        await self._after()
        errors = os.fsdecode(done.stderr).strip()
        return ProcessResult(
            code=done.returncode,
            stdout=done.stdout,
            dropped=0,
            tail=b"",
            stderr=errors,
            messages=tuple(errors.splitlines()),
        )


def _run(argv, **how):
    return subprocess.run(argv, capture_output=True, check=False, timeout=120, **how)
