"""Writes the message for a host, path or port that the sandbox has refused to a turn.

Each refusal is also recorded once, with the edit that would allow it.
"""

from collections.abc import Callable
from typing import Final

from crewlet.common.redaction import redacted
from crewlet.company.hosts import entry_for

MAX_RECORDED: Final = 20
"""The most different refusals that are recorded for a turn."""


class Refusals:
    """Collects what a turn's sandbox has refused.

    It calls `record(kind, target, fix)` once for each refusal. Most methods return the text that
    the refused process gets.
    """

    def __init__(self, record: Callable[[str, str, str], None]) -> None:
        self._record = record
        self._recorded_fixes: set[str] = set()
        self._unread: dict[str, None] = {}  # an ordered set of the texts for `take_unread`
        self.last_fix = ""

    def take_unread(self) -> str:
        """Return a line for each refusal since the last call that a process could not pass on."""
        lines = [f"crewlet: {redacted(text)}" for text in self._unread]
        self._unread.clear()
        return "\n".join(lines)

    def host(self, host: str, port: int) -> str:
        entry = entry_for(host, port)
        return self._add_unread(
            self._record_refusal("host", entry, f'add "{entry}" to `workspace.network`')
        )

    def address(self, host: str, address: str, port: int) -> str:
        fix = f'its address is not public; add "{entry_for(address, port)}" to `workspace.network`'
        return self._add_unread(self._record_refusal("host", entry_for(host, port), fix))

    def path(self, path: str, *, exists: bool) -> None:
        """Note a path outside the sandbox.

        It is recorded for a person only if it exists. The agent's text does not reveal that.
        """
        fix = f'add "{path}" to `workspace.read`'
        if exists:
            self._record_refusal("path", path, fix)
        self._add_unread(
            f"{path} is outside the sandbox; if the node has it, an operator can {fix}"
        )

    def local_port(self, port: int) -> None:
        """Tell the agent how a local port is opened.

        No event is recorded, because the command may have meant a server of its own.
        """
        fix = f'add "localhost:{port}" to `workspace.network`'
        self._add_unread(
            f"the sandbox has its own port {port}; for the node's, an operator can {fix}"
        )

    def socket(self, advice: str) -> None:
        """Tell the agent how a server is reached. Like `local_port`, it records no event."""
        self._add_unread(f"if you mean a server outside your command: {advice}")

    def ref(self, ref: str) -> str:
        name = ref.removeprefix("refs/heads/")[:255].encode(errors="replace").decode()
        return self._record_refusal("ref", name, f'add "{name}" to `workspace.push`')

    def model(self, name: str) -> str:
        return self._record_refusal("model", name, f'add "{name}" to `other_models` of the handler')

    def field(self, quoted: str) -> str:
        fix = f"add {quoted} to `other_fields` of the handler"
        return self._record_refusal("model", f"the field {quoted} of a model request", fix)

    def web_access(self, way: str) -> str:
        fix = 'add "open" to `workspace.network`'
        return self._record_refusal("host", f"the provider's access to the web (`{way}`)", fix)

    def _add_unread(self, text: str) -> str:
        """Save the text for `take_unread`, and return it.

        The agent may not see it otherwise: for a refused tunnel, most clients show only the status.
        """
        if len(self._unread) < MAX_RECORDED:
            self._unread[text] = None
        return text

    def _record_refusal(self, kind: str, target: str, fix: str) -> str:
        """Record the refusal unless its fix is recorded, and return the text for the process."""
        self.last_fix = redacted(f"{target} was refused: {fix}")
        if fix not in self._recorded_fixes and len(self._recorded_fixes) < MAX_RECORDED:
            self._recorded_fixes.add(fix)
            self._record(kind, redacted(target), redacted(fix))
        return f"{target} is not allowed for this seat; for an operator: {fix}"
