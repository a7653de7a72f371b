"""Runs a model's commands in its checkout: in the sandbox, and without the node's secrets."""

import os
import shlex
import shutil
from pathlib import Path
from typing import Final, Literal

from msgspec import structs

from actors import syscalls
from crewlet.agents.calls.long_results import call_for
from crewlet.agents.gateway.relay import request_for
from crewlet.agents.job import Job, job_of
from crewlet.agents.processes.environment import absolute_path, child_environment
from crewlet.agents.processes.run import ProcessResult, run_process
from crewlet.agents.processes.stderr import JAVA_NOISE
from crewlet.agents.stops.runaway import KILLED, watched
from crewlet.agents.turn_workspace import sandboxed
from crewlet.agents.workspaces.sandbox.toolchains import PROJECT_BIN, tool_variables
from crewlet.common.redaction import known_secrets, redacted_for_storage
from crewlet.features.coding.tools.files import MAX_CHARS, masked
from crewlet.features.coding.tools.spare import SpareSandbox, recipe_of
from crewlet.turns.contract.turn import Turn

_KEPT_BYTES: Final = 64 * 1024
COMMAND_BYTES: Final = 512 * 1024
"""How much of the start of a model's command output is kept for `read_more`, and of its end."""
_HEAD_CHARS: Final = 2000
_TOKEN_CHARS: Final = 150
"""More characters than any of crewlet's own tokens has."""

_VARIABLES: Final = {
    "GIT_TERMINAL_PROMPT": "0",
    "GIT_ATTR_NOSYSTEM": "1",
    "GIT_EDITOR": "true",
    "TERM": "dumb",
    "CI": "true",
}

_CREDENTIALS: Final = (
    *(".ssh", ".gnupg", ".netrc", ".git-credentials", ".config/git/credentials", ".config/gh"),
    *(".aws", ".azure", ".config/gcloud", ".kube", ".docker", ".npmrc", ".pypirc"),
    *(".cargo/credentials.toml", ".claude", ".claude.json", ".codex", ".gemini"),
)
"""Paths in the home folder of the node's user that are hidden even if `workspace.read` has it."""


class Shell:
    """Runs commands in one checkout. Methods raise OSError and ValueError.

    `home` is the commands' home folder, which lasts for the job. Packages are downloaded to
    `cache`, or else below `home`. `spare` holds a sandbox that is started ahead of the next call.
    With one, make only one call at a time.
    """

    def __init__(
        self,
        turn: Turn | Job,
        checkout: Path,
        home: Path,
        cache: Path | None = None,
        spare: SpareSandbox | None = None,
    ) -> None:
        self._spare = spare
        self._job = job_of(turn)
        self._checkout = checkout
        self._home = home
        self._cache = cache

    async def run(
        self,
        script: str,
        *args: str,
        timeout_s: float,
        by: Literal["agent", "setup", "node"] = "agent",
        kept_bytes: int = _KEPT_BYTES,
        expects_more: bool = False,
    ) -> ProcessResult:
        """Run a shell script with these arguments. Its stderr goes to stdout too.

        `by` says whose script it is, which decides its PATH. The `agent` finds the checkout's own
        programs first, and the `node` never does. `setup` also finds the programs that were
        installed with crewlet, after all others.

        With `expects_more`, the sandbox of the next call is started as soon as this one has ended.
        """
        user = Path(os.path.expanduser("~"))  # noqa: ASYNC240, PTH111 - it never raises
        variables = child_environment("basic") | _VARIABLES | self._job.variables
        variables |= {"HOME": str(self._home), "PATH": absolute_path()}
        if self._job.workspace is not None:
            variables |= self._job.workspace.fetch_env
        spec = self._job.spec
        variables |= tool_variables(spec, self._home, self._cache or self._home / ".cache")
        # PATH is set in the script, because `variables` are also used to start the sandbox itself.
        if by == "setup" and not spec.wrapper:
            script = f'PATH="$PATH":{shlex.quote(absolute_path())}; {script}'
        elif by == "agent":
            script = f'PATH={shlex.quote(str(self._checkout / PROJECT_BIN))}:"$PATH"; {script}'
        bash = None if spec.wrapper else shutil.which("bash")  # an image may lack it
        program = [bash or "sh", "-c", f"exec 2>&1; {script}", "sh", *args]
        hidden = [user / name for name in _CREDENTIALS]
        writable = [self._home, *filter(None, [self._cache])]
        uses_bwrap = spec.is_closed and not spec.wrapper and not syscalls.MACOS
        spare = self._spare if uses_bwrap else None
        # A sandbox that is started ahead cannot know its command yet, so it reads that from stdin.
        stdin = request_for(program) if spare else b""
        argv = sandboxed(
            [] if spare else program,
            turn=self._job,
            writable=writable,
            hidden=hidden,
            variables=variables,
            folder=self._checkout,
            connects=by != "node" or spare is not None,
        )
        # The sandbox that was started ahead is used only if it was started from an equal recipe.
        recipe = spare and recipe_of(argv, variables, self._checkout, [self._checkout, *writable])
        async with watched(self._job, self._home, self._cache) as command:
            result = await run_process(
                argv,
                variables,
                self._checkout,
                timeout_s=timeout_s,
                head=kept_bytes,
                tail=kept_bytes,
                stop=command.stop,
                stdin=stdin,
                started=await spare.take(recipe) if spare and recipe else None,
            )
        if spare and recipe and expects_more:
            spare.start(recipe)
        if command.note:  # `watched` has stopped it, and says why
            return structs.replace(result, code=KILLED, stderr=f"error: {command.note}")
        return result if by == "node" else self._explained(result, hidden)

    def _explained(self, result: ProcessResult, hidden: list[Path]) -> ProcessResult:
        """Add the settings that would open the hosts and paths that the sandbox refused."""
        from crewlet.agents.gateway.closed_doors import explained  # it imports httpx2

        output = (result.stdout + result.tail).decode("utf-8", "replace")
        if not (lines := explained(self._job, output, hidden)):
            return result
        # They come last, because a question to a person has only the end of an output.
        gap = "\n" if output and not output.endswith("\n") else ""
        return structs.replace(result, tail=result.tail + f"{gap}{lines}".encode())

    async def git(self, *args: str, timeout_s: float) -> ProcessResult:
        """Run git in the sandbox, without hooks.

        The checkout's git settings are not cleaned first, as they are for the node's own git. So
        this git may meet some that a command has just written.
        """
        script = 'git -c core.hooksPath=/dev/null -c core.quotePath=false "$@"'
        return await self.run(script, *args, timeout_s=timeout_s, by="node")


def output_of(result: ProcessResult) -> str:
    """Return the output without secrets.

    A long one keeps its start, and its end with the errors.
    """
    text, note = all_output(result)
    return without_middle(text, result.dropped) + note


def all_output(result: ProcessResult) -> tuple[str, str]:
    """Return the kept output with secrets masked, and a note that says so, or ''."""
    if result.dropped:
        head, head_note = masked(result.stdout.decode("utf-8", "replace"))
        tail, tail_note = masked(result.tail.decode("utf-8", "replace"))
        # A secret that is cut is not recognised, so the text next to the cut goes too.
        margin = max(map(len, known_secrets()), default=0) + _TOKEN_CHARS
        gap = f"[about {result.dropped} bytes were not kept]"
        text, note = f"{head[:-margin]}\n{gap}\n{tail[margin:]}", head_note or tail_note
    else:
        text, note = masked((result.stdout + result.tail).decode("utf-8", "replace"))
    stderr = redacted_for_storage(result.stderr)  # of bwrap or the shell
    # The shell's warnings come before the script's output, because readers take the last line for
    # the result. Only the reason for a kill comes last.
    parts = (text, stderr) if result.code == KILLED else (stderr, text)
    return JAVA_NOISE.sub("", "\n".join(parts)).strip("\n"), note


def without_middle(text: str, dropped: int = 0, name: str = "") -> str:
    """Cut the middle out of a text above MAX_CHARS, and say how much is missing.

    `dropped` is what was lost before. If `read_more` has the whole text, `name` is its name there.
    """
    if len(text) <= MAX_CHARS:
        return text
    how = f": {call_for(name, _HEAD_CHARS)}" if name else ""
    gap = f"[{len(text) - MAX_CHARS + dropped} characters left out{how}]"
    return f"{text[:_HEAD_CHARS]}\n{gap}\n{text[_HEAD_CHARS - MAX_CHARS :]}"


def last_words(output: str, limit: int) -> str:
    """Return about the last `limit` characters of an output as one line, in whole words."""
    line = " ".join(output.split())
    if len(line) <= limit:
        return line or "no output"
    return f"... {line[-limit - 1 :].partition(' ')[2] or line[-limit:]}"
