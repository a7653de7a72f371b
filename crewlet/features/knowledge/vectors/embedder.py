"""What turns texts into vectors."""

from collections.abc import Sequence
from typing import Final, Protocol

from crewlet.errors import CrewletError

MAX_NUMBERS: Final = 4096
"""The most numbers in one vector. With MAX_CHUNKS vectors, a record still fits the log."""

PROBE: Final = "test"
"""A text that any working model takes."""


class NotEmbedded(CrewletError):
    """The model gave no vectors."""

    code = "not_embedded"
    blame = "peer"


class TextRefused(NotEmbedded):
    """These texts were refused together, and some may be taken alone."""


class Embedder(Protocol):
    @property
    def model(self) -> str:
        """Vectors can be compared if this is equal."""

    async def prepare(self) -> None:
        """Do the slow part of a first call. Raises NotEmbedded."""

    async def embed(self, texts: Sequence[str]) -> list[list[float]]:
        """Return a vector for each text. Raises NotEmbedded."""

    async def close(self) -> None: ...
