"""`turn.work`: the tracker's tools as methods. It imports nothing of the tracker itself."""

from typing import Any

from crewlet.turns.contract.domain_client import ToolClient


class WorkClient[R](ToolClient[R]):
    """Each method takes the arguments of its tool `work_*` and returns the result as a dict.

    If the turn runs again, an equal write returns its earlier result. A rule that says no raises
    `crewlet.Rejected`, whose `reason` is a word such as `taken` or `not_found`."""

    def list(self, **filters: Any) -> R:
        """Return `items` and `next`: `list(mine=True)`, `list(project="ENG", unassigned=True)`."""
        return self._call("work_list", **filters)

    def get(self, key: str, **options: Any) -> R:
        """Return one item with its comments, links, history and cost."""
        return self._call("work_get", key=key, **options)

    def create(self, title: str, **fields: Any) -> R:
        """File an item and return its `key`: `create("Fix sign-up", assignee="dev")`."""
        return self._call("work_create", title=title, **fields)

    def update(self, key: str, **fields: Any) -> R:
        """Change fields; None clears one: `update("ENG-7", labels={"add": ["ui"]}, due=None)`."""
        return self._call("work_update", key=key, **fields)

    def take(self, key: str, **fields: Any) -> R:
        """Assign the item to this seat. If it is `taken`, `details["by"]` names its assignee."""
        return self._call("work_update", key=key, take=True, **fields)

    def comment(self, key: str, text: str = "", **fields: Any) -> R:
        """Comment, ask (`ask="qa"`) or answer (`answers=3`), and return the `comment` number."""
        return self._call("work_comment", key=key, text=text, **fields)
