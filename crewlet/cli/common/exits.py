"""The exit codes, and the exception that ends a command with one."""

from typing import Final

OK: Final = 0
FAILED: Final = 1
USAGE: Final = 2
REFUSED: Final = 3
PARTIAL: Final = 4
INTERRUPTED: Final = 130


class Failed(Exception):
    """Ends the command with a message on stderr and this exit code."""

    def __init__(self, sentence: str, code: int = FAILED) -> None:
        super().__init__(sentence)
        self.code = code


def of_acts(done: int, asked: int) -> int:
    """Return the exit code of a command that completed `done` of `asked` actions."""
    if done == asked:
        return OK
    return PARTIAL if done else REFUSED
