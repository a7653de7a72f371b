"""The secrets and files of a node that its node file names. Turns get none of them."""

import re
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import unquote

from msgspec import Struct, structs

from crewlet.broker.settings import StreamSettings


def private_paths(stream: StreamSettings, data: Path | None, folder: Path) -> tuple[Path, ...]:
    """Return the paths to hide from turns. `folder` is the company file's folder."""
    store = [(data or Path()) / stream.folder] if stream.folder else []
    named = (Path(name).absolute() for name in _secret_files(stream))
    variables = [] if (folder / ".env").is_dir() else [folder / ".env"]  # not a virtualenv
    return (*store, *named, *variables)


def url_secrets(stream: StreamSettings) -> Iterator[str]:
    """Yield the passwords and tokens in `stream.url`, as written and decoded."""
    for login in re.findall(r"(?:^|,|://)\s*([^/,\s]+)@", stream.url):
        secret = login.partition(":")[2] or login
        yield from (secret, unquote(secret))


def _secret_files(settings: Struct) -> Iterator[str]:
    """Yield the value of each setting, at any depth, whose name ends in `_file` or `key`."""
    for name, value in structs.asdict(settings).items():
        if isinstance(value, Struct):
            yield from _secret_files(value)
        elif value and name.endswith(("_file", "key")):
            yield value
