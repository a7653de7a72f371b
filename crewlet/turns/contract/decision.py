"""The three answers to whether a tool call may be made: yes, no, or a person was asked."""

from msgspec import Struct


class Approved(Struct, frozen=True):
    """The call may be made, once. `by` is the person who approved it."""

    by: str = ""


class Refused(Struct, frozen=True):
    """The call must not be made. `text` tells the model why."""

    text: str


class Parked(Struct, frozen=True):
    """A person was asked. The handler returns `Suspend(run_id)`, and the answer resumes it."""

    run_id: str


type Decision = Approved | Refused | Parked
