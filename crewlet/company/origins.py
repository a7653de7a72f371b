"""Tells to which hosts a value of the company file points, so that a secret stays with its host."""

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final
from urllib.parse import urlsplit

_URL: Final = re.compile(r"[a-z][a-z0-9+]*://[^\s/?#\"']+", re.IGNORECASE)
_HOST_VARIABLE: Final = re.compile(r"(HOST|HOSTNAME|SERVER|ENDPOINT|DOMAIN|URL)$", re.IGNORECASE)
_PORTS: Final = {"http": 80, "https": 443}


def origin_of(url: str) -> str:
    """Return the scheme, host and port, equal for all spellings of a URL.

    An invalid URL is returned unchanged.
    """
    with suppress(ValueError):
        parts = urlsplit(url)
        return f"{parts.scheme}://{parts.hostname}:{parts.port or _PORTS.get(parts.scheme)}"
    return url


def origins_in(words: Iterable[str], variables: Mapping[str, str]) -> set[str]:
    """Return the hosts that a command's words and variables name, as URLs or like `PGHOST=db`."""
    texts = (*words, *variables.values())
    bare = (value for name, value in variables.items() if _HOST_VARIABLE.search(name))
    return {
        *(origin_of(url) for text in texts for url in _URL.findall(text)),
        *(value.lower() for value in bare if not _URL.search(value)),
    }
