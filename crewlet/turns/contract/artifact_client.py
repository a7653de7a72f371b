"""`turn.artifacts` and `turn.data`: the tools of artifacts and of stores as methods."""

from base64 import b64encode
from collections.abc import Mapping, Sequence
from datetime import date
from typing import Any

from crewlet.turns.contract.domain_client import ToolClient


class ArtifactClient[R](ToolClient[R]):
    """Each method takes the arguments of its tool `artifact_*` and returns the result as a dict.

    If the turn runs again, an equal write returns its earlier result. A rule that says no raises
    `crewlet.Rejected`, with a `reason` such as `version_mismatch`."""

    def publish(self, title: str, files: Mapping[str, str | bytes] | None = None, **more: Any) -> R:
        """Publish `files` by path, or `folder=` of the workspace. Return `id` and `version`."""
        given = [
            {"path": path, "text": data}
            if isinstance(data, str)
            else {"path": path, "base64": b64encode(data).decode()}
            for path, data in (files or {}).items()
        ]
        return self._call("artifact_publish", title=title, files=given, **more)

    def get(self, artifact: str, path: str = "", **options: Any) -> R:
        """Return `files` and the `text` of one, which goes on at `next_offset` if that is set."""
        return self._call("artifact_get", artifact=artifact, path=path, **options)

    def list(self, **filters: Any) -> R:
        """Return `artifacts` and `next`: `list(item="ENG-7")`."""
        return self._call("artifact_list", **filters)


class DataClient[R](ToolClient[R]):
    """The tools `data_query` and `data_write`. Each method returns the result as a dict.

    A condition is a text such as `status=open` or `score>=3`. A rule that says no raises
    `crewlet.Rejected`, with a `reason` such as `claimed`."""

    def query(self, store: str, *where: str, **options: Any) -> R:
        """Return `rows`, `total` and `next`: `query("leads", "score>=3", order="-score")`."""
        return self._call("data_query", store=store, where=list(where), **options)

    def write(
        self,
        store: str,
        ops: Sequence[Mapping[str, Any]] = (),
        columns: Mapping[str, str] | None = None,
    ) -> R:
        """Run all operations or none. `columns` creates the store, or adds columns."""
        return self._call("data_write", store=store, ops=_plain(ops), columns=dict(columns or {}))

    def append(self, store: str, values: Mapping[str, Any]) -> R:
        """Add a row. Its id is the only one in `ids`."""
        return self.write(store, [{"append": values}])

    def set(self, store: str, id: str, values: Mapping[str, Any], *, release: bool = False) -> R:
        """Change a row's cells, or create the row. `release` also ends its claim."""
        return self.write(
            store, [{"set": id, "values": values}, *([{"release": id}] if release else [])]
        )

    def add(self, store: str, id: str, column: str, by: int = 1) -> R:
        """Add to an integer cell. Its new value is the only one in `sums`."""
        return self.write(store, [{"add": id, "column": column, "by": by}])

    def claim(self, store: str, *where: str, limit: int = 1, for_s: int = 1800) -> R:
        """Reserve matching rows that are free, and return them as `claimed`."""
        return self.write(store, [{"claim": {"where": where, "limit": limit, "for_s": for_s}}])


def _plain(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {name: _plain(one) for name, one in value.items()}
    if isinstance(value, list | tuple):
        return [_plain(one) for one in value]
    return value.isoformat() if isinstance(value, date) else value
