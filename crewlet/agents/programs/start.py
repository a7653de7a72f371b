"""What a node keeps of one start of a program, so that a later node can go on with its turn.

It is stored in the run's folder, and an upgraded node reads it: changes may only add fields.
"""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal

import msgspec
from msgspec import Struct

from crewlet.agents.programs.rewind import Ends
from crewlet.agents.programs.sessions import ProgramSession
from crewlet.events.phases import Round

PROTOCOLS: Final = (1,)
"""The runners that this version adopts. It ends any other, and runs the turn again."""


class Stage(Struct, frozen=True, kw_only=True):
    """Why an agent program was started, and with which session. A turn may start it repeatedly.

    - `name` is the reason. `work` gives it the turn's input, and `probe` tests the set-up without
      any. After it has answered, `tell` gives it an operator's unread notes, and `remind` tells it
      that it has written nothing where people wait.
    - `resume` says that it continues `session`, instead of beginning it.
    - `note` is what the conversation log had recorded about the session before the turn.
    - `answer` is the turn's answer so far, which is kept if this stage fails.
    - `system` is added to the program's system prompt; see `Job.system`.
    - `told` are the ids of the operator's notes that this stage delivers.
    """

    name: Literal["work", "probe", "tell", "remind"]
    session: ProgramSession
    resume: bool
    note: str = ""
    answer: str = ""
    system: str = ""
    told: tuple[str, ...] = ()


class Start(Struct, frozen=True, kw_only=True):
    """One start of a program.

    - `port`, `secret`: the parts of the gateway's URL.
    - `offline`: its sandbox is closed.
    - `limited`: a budget had less room than the run's allowance.
    - `parked`: the id of the long run in which it has asked a person.
    - `asked`: the colleagues that it has asked.
    - `ends`: where the session's files ended before the start, if its prompt can be taken back.
    - `run_ends_s`: the deadline of the whole run, on the clock `time.monotonic`.
    """

    protocol: int
    id: str
    stage: Stage
    port: int
    secret: str
    offline: bool
    limited: bool
    booted_at: float
    run_id: str = ""
    parked: str = ""
    asked: tuple[str, ...] = ()
    ends: Ends | None = None
    run_ends_s: float | None = None


class RoundsFile:
    """A file with the model requests (rounds) of a start, for a node that adopts the program.

    Each line is a round, `null` or a number. The rounds above a `null` have been published in a
    phase's event. A number is the most that the whole run may have spent by then.
    """

    def __init__(self, folder: Path) -> None:
        self._path = folder / "rounds.jsonl"

    def add(self, made: Round | float | None) -> None:
        with suppress(OSError), self._path.open("ab") as file:  # the budgets have it anyway
            file.write(b"\n" + msgspec.json.encode(made))

    def read(self) -> tuple[list[Round], list[Round]]:
        """Return the published rounds, and the others."""
        published: list[Round] = []
        others: list[Round] = []
        for made in self._lines():
            if made is None:
                published = published + others
                others = []
            elif isinstance(made, Round):
                others.append(made)
        return published, others

    def spent_usd(self) -> float:
        return [0.0, *(line for line in self._lines() if isinstance(line, float))][-1]

    def _lines(self) -> Iterator[Round | float | None]:
        with suppress(OSError):
            for line in self._path.read_bytes().splitlines():
                with suppress(msgspec.MsgspecError):
                    yield msgspec.json.decode(line, type=Round | float | None)
