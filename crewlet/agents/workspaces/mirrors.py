"""Reads the package mirrors that the node's user has set for pip, uv, npm and Go.

A file that cannot be read names no mirror.
"""

from __future__ import annotations

import configparser
import netrc
import os
import re
import tomllib
from base64 import b64decode, b64encode
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, TypeAlias
from urllib.parse import unquote, urlsplit

import msgspec
from msgspec import Struct

from crewlet.common import redaction
from crewlet.company.hosts import REGISTRIES, Hosts
from crewlet.company.secret import Secret

MAX_FILE_BYTES: Final = 256 * 1024

VARIABLES: Final = (
    *("PIP_INDEX_URL", "PIP_EXTRA_INDEX_URL", "UV_INDEX_URL", "UV_DEFAULT_INDEX", "UV_INDEX"),
    *("GOPROXY", "NPM_CONFIG_REGISTRY", "npm_config_registry"),
)
"""The node's variables that name mirrors. They outrank the files."""

THIS_MACHINE: Final = "mirror.invalid"
"""The sandbox's name for a mirror on loopback, for which no tool would ask the gateway."""

Address: TypeAlias = tuple[str, int]

_URL: Final = re.compile(r"(https?:)//(?:((?:(?!://)\S)*[^\s/])@)?([^\s,|?]+)(?:\?\S*)?")
"""The scheme, the login and the rest. Unlike `urlsplit`, it finds an unescaped password."""
_PIP_FILES: Final = (
    *("/etc/pip.conf", "~/.pip/pip.conf", "~/.config/pip/pip.conf"),
    "~/Library/Application Support/pip/pip.conf",
)
_GO_FILES: Final = ("~/.config/go/env", "~/Library/Application Support/go/env")
_UV_FILE: Final = "~/.config/uv/uv.toml"


class Mirror(Struct, frozen=True):
    """`url` has no password. `login` is the value of the header `Authorization`."""

    url: str
    login: Secret | None = None

    @property
    def inner_url(self) -> str:
        return re.sub(
            r"//(localhost|127\.0\.0\.1|\[::1\])(?=[:/]|$)", f"//{THIS_MACHINE}", self.url
        )

    @property
    def address(self) -> Address:
        """As the sandbox names it."""
        parts = urlsplit(self.inner_url)
        return parts.hostname or "", parts.port or (443 if parts.scheme == "https" else 80)

    @property
    def is_relayed(self) -> bool:
        """Whether the node must make the requests itself."""
        return self.login is not None or self.inner_url != self.url


class UserMirrors:
    """`variables` and the lines of `npmrc` name the mirrors for a sandbox, without passwords."""

    def __init__(self) -> None:
        self.mirrors: list[Mirror] = []
        settings = dict([*_pip_settings(), *_uv_settings(), *_go_settings()])
        settings |= {name: os.environ[name] for name in VARIABLES if os.environ.get(name)}
        npm = _npm_settings()
        self.variables = {
            name: self._take(value, npm if "npm" in name.lower() else {})
            for name, value in settings.items()
            if _URL.search(value)
        }
        registries = filter(re.compile(r"(@.+:)?registry").fullmatch, npm)
        self.npmrc = [f"{name}={self._take(npm[name], npm)}" for name in registries]

    @property
    def urls(self) -> str:
        return ", ".join(dict.fromkeys(one.url for one in self.mirrors))

    def _take(self, value: str, npm: Mapping[str, str]) -> str:
        """Note the mirrors in a setting, and return it as a sandbox gets it."""

        def replace(url: re.Match[str]) -> str:
            try:
                mirror = _mirror_at(url, npm)
                is_public = Hosts([REGISTRIES]).lists(*mirror.address)
            except ValueError:
                return ""
            if not is_public:
                self.mirrors.append(mirror)
            return mirror.inner_url

        return " ".join(_URL.sub(replace, value).split())


def files_with_passwords() -> list[Path]:
    """Return the files that a sandbox must not read, even if it sees the user's home."""
    others = map(_path, (*_PIP_FILES, *_GO_FILES, _UV_FILE))
    with_login = [path for path in others if re.search(r"://\S*@", _read(str(path)))]
    return [_path("~/.npmrc"), _path("~/.netrc"), *with_login]


def _mirror_at(url: re.Match[str], npm: Mapping[str, str]) -> Mirror:
    """Raises ValueError."""
    scheme, account, rest = url.groups()
    place = f"//{rest}"
    if account:
        user, _, password = account.partition(":")
        login = _basic(unquote(user), unquote(password))
    else:
        login = _npm_login(place, npm) or _netrc_login(urlsplit(place).hostname or "")
    if login:
        redaction.register_renewed(f"mirror {place}", [login.partition(" ")[2]])
    return Mirror(scheme + place, Secret(login) if login else None)


def _pip_settings() -> Iterator[tuple[str, str]]:
    files = configparser.RawConfigParser(strict=False)
    for name in _PIP_FILES:
        with suppress(configparser.Error):
            files.read_string(_read(name))
    for section in filter(files.has_section, ("global", "install")):
        for key, value in files.items(section):
            if (variable := f"PIP_{key.upper().replace('-', '_')}") in VARIABLES:
                yield variable, value


class _UvIndex(Struct):
    url: str
    default: bool = False
    explicit: bool = False


class _UvFile(Struct, rename="kebab"):
    index: list[_UvIndex] = []
    index_url: str = ""
    extra_index_url: list[str] = []


def _uv_settings() -> Iterator[tuple[str, str]]:
    with suppress(tomllib.TOMLDecodeError, msgspec.ValidationError):
        file = msgspec.convert(tomllib.loads(_read(_UV_FILE)), _UvFile)
        further = [one.url for one in file.index if not one.default and not one.explicit]
        yield "UV_INDEX", " ".join(further + file.extra_index_url)
        yield "UV_INDEX_URL", next((one.url for one in file.index if one.default), file.index_url)


def _go_settings() -> Iterator[tuple[str, str]]:
    for name in _GO_FILES:
        yield from re.findall(r"(?m)^(GOPROXY)=(.*)", _read(name))


def _npm_settings() -> dict[str, str]:
    text = re.sub(r"\$\{(\w+)\??\}", lambda name: os.environ.get(name[1], ""), _read("~/.npmrc"))
    pairs = (re.sub(r"(^|\s)[;#].*", "", line).partition("=") for line in text.splitlines())
    return {key.strip(): value.strip().strip("\"'") for key, _, value in pairs}


def _npm_login(place: str, npm: Mapping[str, str]) -> str:
    """npm takes the login of the longest path that leads to the registry. Raises ValueError."""
    place = place.rstrip("/")
    while place.strip("/"):
        for start in (f"{place}/:", f"{place}:"):
            if token := npm.get(f"{start}_authToken"):
                return f"Bearer {token}"
            if pair := npm.get(f"{start}_auth"):
                return f"Basic {pair}"
            if password := npm.get(f"{start}_password"):
                return _basic(npm.get(f"{start}username", ""), b64decode(password).decode())
        place = place.rpartition("/")[0]
    return ""


def _netrc_login(host: str) -> str:
    with suppress(OSError, ValueError, netrc.NetrcParseError):
        if entry := netrc.netrc(_path("~/.netrc")).hosts.get(host):
            return _basic(entry[0], entry[2])
    return ""


def _basic(user: str, password: str) -> str:
    return f"Basic {b64encode(f'{user}:{password}'.encode()).decode()}"


def _path(name: str) -> Path:
    if name.startswith("~/.config/") and (folder := os.environ.get("XDG_CONFIG_HOME")):
        return Path(folder, name.removeprefix("~/.config/"))
    return Path(os.path.expanduser(name))  # noqa: PTH111 - it never raises


def _read(name: str) -> str:
    with suppress(OSError), _path(name).open("rb") as file:
        return "\n".join(file.read(MAX_FILE_BYTES).decode("utf-8-sig", "replace").splitlines())
    return ""
