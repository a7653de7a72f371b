"""Keeps the failure of one issue or pull request from stopping the work on the others."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

import structlog

from crewlet.features.outbound.api import VendorApi
from crewlet.features.outbound.failure import PostFailed

MAX_FAILED: Final = 100
"""If more threads fail in one round, the fault is the repository's, and the round ends."""

NO_POSTS: Final = "takes no comment"
"""The `what` for `ThreadFailures.isolated` when posting fails."""

_ODD_DATA: Final = (LookupError, TypeError, ValueError, AttributeError)

log = structlog.get_logger(__name__)


class ThreadFailures:
    """Collects the failures of one round on one repository. `reasons` is by thread number."""

    def __init__(self, api: VendorApi, repo: str) -> None:
        self.reasons: dict[int, str] = {}
        self._api = api
        self._repo = repo

    @asynccontextmanager
    async def isolated(self, number: int, what: str = "cannot be read") -> AsyncIterator[None]:
        """Run the block for the thread `number`. If it fails, note that and go on.

        PostFailed is still raised at a rate limit, or if the whole repository fails.
        """
        try:
            yield
        except PostFailed as failure:
            if failure.retry_after_s or len(self.reasons) >= MAX_FAILED:
                raise
            # This raises if the repository itself cannot be read.
            await self._api.get(f"/repos/{self._repo}")
            self._note(number, what, f"{failure}; {failure.fix}" if failure.fix else str(failure))
        except _ODD_DATA as error:
            log.debug("thread_has_odd_data", repo=self._repo, number=number, exc_info=True)
            self._note(number, what, f"it has an unexpected entry ({type(error).__name__})")

    def _note(self, number: int, what: str, why: str) -> None:
        self.reasons.setdefault(number, f"{self._repo}#{number} {what}: {why}")

    def summary(self) -> str:
        """Return the first reason and the numbers of the other threads, or ''."""
        if not self.reasons:
            return ""
        first, *others = self.reasons
        numbers = ", ".join(f"#{one}" for one in others)
        return self.reasons[first] + (numbers and f". These fail too: {numbers}")
