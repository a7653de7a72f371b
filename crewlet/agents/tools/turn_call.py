"""One call of a tool server in a turn: shows its progress, and handles the server's questions.

If the server asks something, the question goes to a person and the turn is suspended. When the turn
resumes, the same call is made again and is given the answer. The questions and answers are kept in
the conversation log, so that they outlast the attempt.

The model is also told if the server was restarted since its last call.
"""

import hashlib
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import msgspec
from msgspec import Struct, structs

from crewlet.agents.job import Job, job_of
from crewlet.agents.processes.stderr import printable
from crewlet.agents.services import agents_of
from crewlet.agents.tools import forms
from crewlet.agents.tools.caller import Caller, Scope
from crewlet.agents.tools.forms import Form, Reply
from crewlet.agents.tools.offer import OfferedTool
from crewlet.agents.turn_workspace import sandboxed
from crewlet.agents.workspaces.sandbox.own_home import with_own_home
from crewlet.common.redaction import redacted
from crewlet.turns.context import conversation_in, fence_of, node_context
from crewlet.turns.contract.decision import Parked
from crewlet.turns.contract.tool import ToolResult
from crewlet.turns.contract.turn import Turn, state_of

MAX_TRIES: Final = 3
"""How often a person is asked one question, if their answers do not fit."""

RESTARTED: Final = (
    "The tool server {} was restarted before this call. What earlier calls had set up in it, such "
    "as an open page or a session, is gone."
)
TOO_LATE: Final = (
    "The server's question was answered only after the call had ended. If you make the same call "
    "again, that answer is given at once."
)

_DIALOGUE: Final = "tool_dialogue"
"""The key of the log's note with the `_Dialogue`."""
_INSTANCE: Final = "tool_server:"
"""The start of the key of the note with a server's instance id, which each start changes."""


class _Answer(Struct, frozen=True):
    """A person's reply, and the digest of the form that it answers."""

    form: str
    reply: Reply


class _Dialogue(Struct):
    """The questions that a server has asked during one tool call, and the answers so far.

    - `key` identifies the call: it is a digest of the turn's id, the tool and the arguments.
    - `form` is the open question, if there is one.
    - `run_id` is the long run that waits for a person's answer to it.
    - `tries` counts how often it was asked.
    """

    key: str = ""
    answers: list[_Answer] = []
    form: Form | None = None
    run_id: str = ""
    tries: int = 0


def scope_of(turn: Turn) -> Scope:
    """Return where a turn's tool servers run: its conversation and, if any, its checkout."""
    conversation = conversation_in(turn) or turn.turn_id
    if turn.workspace is None:
        return Scope(turn.turn_id, conversation)
    job = job_of(turn)
    opened = partial(sandbox_of_a_server, job, turn.workspace)
    return Scope(turn.turn_id, conversation, turn.workspace, open=opened, hosts=job.spec.hosts)


@asynccontextmanager
async def sandbox_of_a_server(
    job: Job, checkout: Path, readable: Iterable[Path] = ()
) -> AsyncIterator[Scope]:
    """Open a sandbox for a tool server in a checkout. Raises SeatBlocked and OSError.

    The server gets a gateway and a home of its own, because it outlasts the turn.
    """
    from crewlet.agents.gateway.turn_gateway import new_gateway  # it imports httpx2

    spec = job.spec
    if not spec.is_closed:
        yield Scope(checkout=checkout)
        return
    with TemporaryDirectory(prefix="crewlet-server-", ignore_cleanup_errors=True) as folder:
        variables = with_own_home({}, spec, Path(folder))
        async with new_gateway(job, spec, follows_keys=True) as gateway:
            job = structs.replace(job, gateway=gateway)
            writable = [checkout, Path(folder)]
            confined = partial(sandboxed, writable=writable, readable=list(readable), turn=job)
            yield Scope(checkout=checkout, confined=confined, variables=variables)


class TurnCall(Caller):
    """The `Caller` for a turn's call, which puts the server's questions to a person.

    Without a node there is no person to ask, and questions are cancelled.
    """

    def __init__(self, turn: Turn, offered: OfferedTool, arguments: Mapping[str, Any]) -> None:
        super().__init__(scope_of(turn))
        self._turn = turn
        self._offered = offered
        session = state_of(turn).session
        agents = agents_of(turn)
        self._log = None if session is None else session.log
        self._people = None if agents is None or session is None else agents.approvals
        tool = offered.tool
        # The argument with the idempotency key does not identify the call.
        compared = {name: value for name, value in arguments.items() if name != tool.key_argument}
        self.key = _digest([turn.turn_id, tool.name, compared])
        self._dialogue = _Dialogue(self.key)
        self._given = 0  # how many of the answers the server has been given

    async def run(self, call: Callable[[], Awaitable[ToolResult | Form]]) -> ToolResult | Parked:
        """Make or continue the call. Parked means that it waits for a person's answer."""
        if (stored := self._stored()).key == self.key:
            self._dialogue = stored
        if (parked := await self._take_answer()) is not None:
            return parked
        self._show_progress("")
        try:
            outcome = await call()
        finally:
            self._show_progress(None)
        notices = [await self._restart_notice()]
        if isinstance(outcome, Form):
            return await self._ask(outcome)
        if self._given < len(self._dialogue.answers):
            notices.append(TOO_LATE)
        elif self._dialogue.answers:  # all were used, so an equal call must ask again
            await self._store(_Dialogue())
        if self.unanswered is not None:
            notices.append(f"The server's question was cancelled: {self.unanswered.message}")
        return structs.replace(outcome, notice=" ".join(filter(None, notices)))

    def on_progress(self, text: str) -> None:
        self._show_progress(f" ({printable(redacted(text)[:200])})")

    def reply(self, form: Form, number: int) -> Reply | None:
        """Return the stored answer to the server's question `number`, or None to ask a person.

        The question is cancelled if no person can be asked, or if another call of the turn is
        asking.
        """
        answers = self._dialogue.answers
        if number < len(answers) and answers[number].form == _digest(form):
            self._given = number + 1
            return answers[number].reply
        del answers[number:]
        state = state_of(self._turn)
        if self._people is None or state.asking not in ("", self.key):
            return super().reply(form, number)  # a turn can wait for one answer only
        state.asking = self.key
        return None

    async def _take_answer(self) -> Parked | None:
        """Read the answer to the open question, if there is one. Ask again if it does not fit."""
        dialogue = self._dialogue
        if (form := dialogue.form) is None or self._people is None:
            return None
        if (verdict := await self._people.verdict_of(self._turn, dialogue.run_id)) is None:
            return Parked(dialogue.run_id)
        reply = forms.CANCEL
        try:
            if verdict.answer != "expired":
                answer = verdict.text if verdict.answer == "text" else verdict.answer
                reply = forms.reply_to(form, answer)
        except ValueError as error:
            if dialogue.tries < MAX_TRIES:
                return await self._ask(form, f"Answer {dialogue.tries} did not fit: {error}.\n")
        tool = self._offered.tool
        # The server already has this call. If it has ended there, a repeat could write twice.
        self.continues = tool.writes and not tool.idempotent and not form.repeatable
        dialogue.answers.append(_Answer(_digest(form), reply))
        dialogue.form = None
        dialogue.tries = 0
        await self._store(dialogue)
        return None

    async def _ask(self, form: Form, preface: str = "") -> Parked:
        assert self._people is not None
        state_of(self._turn).asking = self.key
        text = redacted(preface + forms.question(self._offered.tool.name, form))
        parked = await self._people.ask_person(self._turn, text, fence=fence_of(self._turn))
        dialogue = self._dialogue
        dialogue.form = form
        dialogue.run_id = parked.run_id
        dialogue.tries = dialogue.tries + 1
        await self._store(dialogue)
        return parked

    async def _restart_notice(self) -> str:
        """Return a notice if the server was restarted since the turn's last call of it, else ''.

        For a server with `per: conversation`, the conversation's last call counts.
        """
        server = self._offered.server
        if self._log is None or not self.instance:
            return ""
        # The note is `INSTANCE SPAN`. The span is the turn's id, or '' for the whole conversation.
        span = "" if server.per == "conversation" else self._turn.turn_id
        instance, _, noted_span = self._log.note(_INSTANCE + server.name).partition(" ")
        await self._log.set_note(_INSTANCE + server.name, f"{self.instance} {span}")
        restarted = noted_span == span and instance not in ("", self.instance)
        return RESTARTED.format(server.name) if restarted else ""

    def _stored(self) -> _Dialogue:
        note = "" if self._log is None else self._log.note(_DIALOGUE)
        return msgspec.json.decode(note or "{}", type=_Dialogue)

    async def _store(self, dialogue: _Dialogue) -> None:
        if self._log is not None:
            await self._log.set_note(_DIALOGUE, msgspec.json.encode(dialogue).decode())

    def _show_progress(self, progress: str | None) -> None:
        """Show that the turn waits for this tool, with its progress. None removes that."""
        if (context := node_context(self._turn)) is not None:
            text = f"waits for {self._offered.tool.name}{progress}"
            context.report(self.key, "" if progress is None else text)


def _digest(value: object) -> str:
    text = json.dumps(value, sort_keys=True, default=structs.asdict)
    return hashlib.sha256(text.encode()).hexdigest()[:32]
