"""`RunningReflection` describes a reflection in progress, for `why`, `seats` and the alarms.

A reflection is a model's request or a user's function that looks back on a finished turn.
"""

from datetime import datetime

from msgspec import Struct


class RunningReflection(Struct):
    """A reflection in progress, which looks back on the finished turn `turn_id`.

    - `function` is the name of the user's function, once that runs.
    - `is_overdue` says that the reflection has passed its time limit, and cannot be stopped.
    """

    seat: str
    turn_id: str
    started_at: datetime
    function: str = ""
    is_overdue: bool = False

    def __str__(self) -> str:
        reader = f"the reflect function `{self.function}`" if self.function else "learning"
        return f"{reader} on turn {self.turn_id}"
