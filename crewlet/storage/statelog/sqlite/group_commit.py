"""Lets small writes share one commit, which writes each changed page only once.

The log is what makes a record durable. A copy that loses its last rows applies them again."""

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final

import apsw

OPEN_S: Final = 0.01


class GroupCommit:
    """A transaction that stays open for OPEN_S. Use it on the event loop only.

    `undone` is called with the cause if the jobs in it are lost."""

    def __init__(self, undone: Callable[[Exception], None]) -> None:
        self._undone = undone
        self._open: tuple[apsw.Connection, asyncio.TimerHandle] | None = None

    @property
    def is_open(self) -> bool:
        return self._open is not None

    def run[T](self, db: apsw.Connection, job: Callable[[apsw.Connection], T]) -> T:
        """Run a job in the open transaction, or in a new one. It is committed later."""
        if self._open is None:
            db.execute("BEGIN IMMEDIATE")
            self._open = db, asyncio.get_running_loop().call_later(OPEN_S, self.try_commit)
        try:
            return job(db)
        except Exception as error:
            if not db.in_transaction:  # some errors of a statement undo the whole transaction
                self._end()
                self._undone(error)
            raise

    def commit(self) -> None:
        if (db := self._end()) is None:
            return
        try:
            db.execute("COMMIT")
        except Exception as error:
            with contextlib.suppress(apsw.Error):  # SQLite may have done it
                db.execute("ROLLBACK")
            self._undone(error)
            raise

    def try_commit(self) -> None:
        with contextlib.suppress(Exception):  # `commit` has passed the error to `undone`
            self.commit()

    def _end(self) -> apsw.Connection | None:
        if self._open is None:
            return None
        (db, timer) = self._open
        self._open = None
        timer.cancel()
        return db
