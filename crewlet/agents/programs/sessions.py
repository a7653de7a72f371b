"""A program's session for one conversation: its id is in the log, its transcript on the node."""

import time
import uuid
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal

import msgspec
from msgspec import Struct, field, structs

from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.memory.handover import PROGRAM_SESSION
from crewlet.agents.conversation.memory.log_state import KEPT_FOR
from crewlet.agents.models.reply import Usage
from crewlet.agents.programs.preset import Preset, Report, total_usage, usage_beyond
from crewlet.events.phases import Round

NOTE: Final = PROGRAM_SESSION
MAX_ID: Final = 500

type Progress = Literal["unanswered", "answered", "working", "finished"]
"""How far one start of a program came.

With `answered`, a model request has succeeded, but it may have been side work, such as a summary.
With `working`, the model has called a tool, so it has read the prompt.
"""


def progress_of(report: Report | None, rounds: Sequence[Round], *, has_called: bool) -> Progress:
    if report is not None and not report.error:
        return "finished"
    if has_called:
        return "working"
    whole = (one for one in rounds if not one.estimated and not one.error_kind)
    return "answered" if any(one.tokens for one in whole) else "unanswered"


class ProgramSession(Struct, frozen=True, kw_only=True):
    """What the node knows of a program's session. It is stored in a note of the conversation log.

    What the session has read:

    - `log`: the id of the conversation log that it follows.
    - `read`: for the last prompt that it has read, the position of the turn in that log and the
      number of messages.
    - `told`: by topic, the digest of each standing text, such as the role, that it had by then.
    - `lasting`: the part of `told` that the program's own summaries do not drop.
    - `unfinished`: the work on that prompt has failed.
    - `refused`: the last prompt got no answer, and could not be taken back.

    The rest:

    - `usage`, `cost_usd`: the totals that the program last reported for the session.
    - `input_tokens`: the size of its last request.
    - `agent_id`: an ACP agent's own name for the session.
    """

    id: str
    read: tuple[int, int] | None = None
    usage: Usage = Usage()
    cost_usd: float = 0.0
    log: str = ""
    told: dict[str, str] = field(default_factory=dict)
    input_tokens: int = 0
    agent_id: str = ""
    unfinished: bool = False
    refused: bool = False
    lasting: dict[str, str] = field(default_factory=dict)

    @classmethod
    def new(cls) -> ProgramSession:
        return cls(id=str(uuid.uuid4()))

    def named(self, id: str) -> ProgramSession:
        """Take the id that the program has printed, if it is one."""
        return structs.replace(self, id=id) if _is_id(id) else self

    def after(self, report: Report, own: Report, preset: Preset | None = None) -> ProgramSession:
        """Return the session with the totals of this report.

        `own` is this run's share, which is added instead if the program has reported no totals.
        """
        added = total_usage((self.usage, own.usage))
        is_acp = preset is not None and preset.transcript is None
        return structs.replace(
            self.named(report.session_id),
            agent_id=report.session_id[:MAX_ID] if is_acp else "",
            usage=report.usage if report.usage.input_tokens else added,
            cost_usd=report.cost_usd or round(self.cost_usd + (own.cost_usd or 0.0), 9),
        )

    def after_requests(self, inputs: Sequence[int]) -> ProgramSession:
        """Note the input tokens of a start's requests, in order.

        If one is smaller than the one before, the program has summarised its history. The standing
        texts may be gone then, so they are no longer `told`.
        """
        sizes = [self.input_tokens, *inputs]
        told = self.told if sizes == sorted(sizes) else {}
        return structs.replace(self, told=told, input_tokens=sizes[-1])

    def after_prompt(
        self, read: tuple[int, int], progress: Progress, report: Report, preset: Preset
    ) -> ProgramSession:
        """Note a prompt as `read` if the session is sure to have it. Otherwise it is sent again."""
        # The run has failed, but the model had read the prompt and the session still has it.
        is_kept = progress == "working" and preset.keeps_failed_run(report) and bool(self.told)
        if progress == "finished" or is_kept:
            return structs.replace(self, read=read, unfinished=is_kept, refused=False)
        return structs.replace(self, told={}, unfinished=False, refused=False)

    def own_share(self, report: Report, preset: Preset) -> Report:
        """Return the report with only this run's usage and cost, without those of earlier runs.

        If a total has shrunk, the program has restarted its count, and all of it is this run's.
        """
        usage = report.usage
        cost = report.cost_usd
        if preset.session_usage and usage.input_tokens >= self.usage.input_tokens:
            usage = usage_beyond(usage, self.usage)
        if cost is not None and cost >= self.cost_usd:
            cost = round(cost - self.cost_usd, 9)
        return structs.replace(report, usage=usage, cost_usd=cost)

    async def save(self, log: ConversationLog) -> None:
        await log.set_note(NOTE, msgspec.json.encode(self).decode())

    def taken_over_by(self, log: ConversationLog) -> ProgramSession:
        """Bind the session to this log.

        If the session followed another log, `read` is reset, because it has read nothing of this
        one.
        """
        read = self.read if self.read is None or self.log in ("", log.id) else (0, 0)
        return structs.replace(self, log=log.id, read=read)


def noted(note: str) -> ProgramSession | None:
    return msgspec.json.decode(note, type=ProgramSession) if note else None


def resumable(note: str, preset: Preset, home: Path) -> ProgramSession | None:
    """Return the noted session if this node has its transcript. Deletes outdated transcripts."""
    session = noted(note)
    if preset.transcript is None:  # only the agent knows, and it fails if it has lost the session
        return session if session is not None and session.agent_id else None
    oldest = time.time() - KEPT_FOR.total_seconds()
    for path in home.glob(preset.transcript("")):
        with suppress(OSError):
            if path.stat().st_mtime < oldest:
                path.unlink()
    return session if session and any(home.glob(preset.transcript(session.id))) else None


def _is_id(text: str) -> bool:
    """An id becomes an argument and part of a glob pattern, so only UUIDs are accepted."""
    try:
        return str(uuid.UUID(text)) == text
    except ValueError:
        return False
