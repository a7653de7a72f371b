"""Reads the package mirrors that the node's user has set for pip, uv, npm and Go.

A command in a sandbox should install from the same mirrors, but must not see their passwords. So it
gets each URL without its login. Its requests go through the node's gateway, an HTTP proxy, which
adds the login. A settings file that cannot be read counts as empty.
"""

import configparser
import netrc
import os
import re
import shutil
import tomllib
from base64 import b64decode, b64encode
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final
from urllib.parse import unquote, urlsplit

import msgspec
from msgspec import Struct

from crewlet.common import redaction
from crewlet.company.hosts import REGISTRIES, Hosts
from crewlet.company.secret import Secret

MAX_FILE_BYTES: Final = 256 * 1024

VARIABLES: Final = (
    *("PIP_INDEX_URL", "PIP_EXTRA_INDEX_URL", "UV_INDEX_URL", "UV_DEFAULT_INDEX", "UV_INDEX"),
    *("UV_EXTRA_INDEX_URL", "GOPROXY", "NPM_CONFIG_REGISTRY", "npm_config_registry"),
)
"""The node's variables that name mirrors. They outrank the files."""

FILE_VARIABLES: Final = (
    *("PIP_CONFIG_FILE", "XDG_CONFIG_DIRS", "UV_CONFIG_FILE", "GOENV", "NETRC"),
    *("NPM_CONFIG_USERCONFIG", "NPM_CONFIG_GLOBALCONFIG", "NPM_CONFIG_PREFIX"),
    *("npm_config_userconfig", "npm_config_globalconfig", "npm_config_prefix"),
)
"""The node's variables that say where the package managers' settings are."""

THIS_MACHINE: Final = "mirror.invalid"
"""The sandbox's name for a mirror on loopback. Tools would bypass the gateway for `localhost`."""

type Address = tuple[str, int]

_URL: Final = re.compile(r"(https?:)//(?:((?:(?!://)\S)*[^\s/])@)?([^\s,|?]+)(?:\?\S*)?")
"""The scheme, the login and the rest. Unlike `urlsplit`, it finds an unescaped password."""
_PIP_FILES: Final = (
    *("~/.pip/pip.conf", "~/.config/pip/pip.conf"),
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
        """The URL for use in a sandbox, in which `THIS_MACHINE` replaces a loopback host."""
        return re.sub(
            r"//(localhost|127\.0\.0\.1|\[::1\])(?=[:/]|$)", f"//{THIS_MACHINE}", self.url
        )

    @property
    def address(self) -> Address:
        """The host and port of `inner_url`."""
        parts = urlsplit(self.inner_url)
        return parts.hostname or "", parts.port or (443 if parts.scheme == "https" else 80)

    @property
    def is_relayed(self) -> bool:
        """Whether the node must make the requests itself, to add a login or to reach loopback."""
        return self.login is not None or self.inner_url != self.url


class UserMirrors:
    """The user's mirror settings, read when this object is made.

    `mirrors` are those that are not public registries. A sandbox gets the environment `variables`
    and the lines of `npmrc`, neither of which has a password.
    """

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
        """Add the mirrors in the setting `value` to `mirrors`. Return it with the sandbox's URLs.

        `npm` holds npm's settings, in which a registry's login is looked up.
        """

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
    others = (*_pip_files(), *_uv_files(), *_go_files(), *_npm_files())
    usual = (*_PIP_FILES, *_GO_FILES, _UV_FILE)  # also while a variable names another
    secret = re.compile(r"://\S*@|_auth|_password")
    with_login = [name for name in (*others, *usual) if secret.search(_read(name))]
    return [_path(name) for name in ("~/.npmrc", "~/.netrc", _netrc_file(), *with_login)]


def _path_in_variable(variable: str) -> list[str]:
    """Return the path in an environment variable as a list of one, or [] if it is not set.

    npm also reads its variables in lower case.
    """
    value = os.environ.get(variable)
    if variable.startswith("NPM_"):
        value = os.environ.get(variable.lower()) or value
    return [value] if value else []


def _of_the_system(name: str) -> list[str]:
    folders = (os.environ.get("XDG_CONFIG_DIRS") or "/etc/xdg").split(os.pathsep)
    return [f"{folder}/{name}" for folder in folders]


def _pip_files() -> list[str]:
    """Return pip's settings files. Here and in the lists below, later files take precedence."""
    if (named := _path_in_variable("PIP_CONFIG_FILE")) == [os.devnull]:
        return []
    own = [name for name in named if os.path.exists(name)] or _PIP_FILES  # noqa: PTH110
    return [*_of_the_system("pip/pip.conf"), "/etc/pip.conf", *own]


def _uv_files() -> list[str]:
    return _path_in_variable("UV_CONFIG_FILE") or [
        "/etc/uv/uv.toml",
        *_of_the_system("uv/uv.toml"),
        _UV_FILE,
    ]


def _go_files() -> list[str]:
    return _path_in_variable("GOENV") or list(_GO_FILES)


def _npm_files() -> list[str]:
    node = shutil.which("node")
    prefixes = _path_in_variable("NPM_CONFIG_PREFIX") or (
        [f"{Path(node).resolve().parent}/.."] if node else []
    )
    shared = _path_in_variable("NPM_CONFIG_GLOBALCONFIG") or [
        f"{prefix}/etc/npmrc" for prefix in prefixes
    ]
    return [
        *shared,
        "~/.config/pnpm/rc",
        *(_path_in_variable("NPM_CONFIG_USERCONFIG") or ["~/.npmrc"]),
    ]


def _netrc_file() -> str:
    return os.environ.get("NETRC") or "~/.netrc"


def _mirror_at(url: re.Match[str], npm: Mapping[str, str]) -> Mirror:
    """Return the mirror for a match of `_URL`, with its login from the URL, npm or `.netrc`.

    The login is registered as a secret, so that logs hide it. Raises ValueError if the URL or npm's
    password is malformed.
    """
    scheme, account, rest = url.groups()
    address = f"//{rest}"
    if account:
        user, _, password = account.partition(":")
        login = _basic(unquote(user), unquote(password))
    else:
        login = _npm_login(address, npm) or _netrc_login(urlsplit(address).hostname or "")
    if login:
        redaction.register_renewed(f"mirror {address}", [login.partition(" ")[2]])
    return Mirror(scheme + address, Secret(login) if login else None)


def _pip_settings() -> Iterator[tuple[str, str]]:
    files = configparser.RawConfigParser(strict=False)
    for name in _pip_files():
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
    for name in _uv_files():
        with suppress(tomllib.TOMLDecodeError, msgspec.ValidationError):
            file = msgspec.convert(tomllib.loads(_read(name)), _UvFile)
            further = [one.url for one in file.index if not one.default and not one.explicit]
            if further := further + file.extra_index_url:
                yield "UV_INDEX", " ".join(further)
            if default := next((one.url for one in file.index if one.default), file.index_url):
                yield "UV_INDEX_URL", default


def _go_settings() -> Iterator[tuple[str, str]]:
    for name in _go_files():
        yield from re.findall(r"(?m)^(GOPROXY)=(.*)", _read(name))


def _npm_settings() -> dict[str, str]:
    """Return the keys of all npmrc files, with `${NAME}` expanded and comments removed."""
    text = "\n".join(map(_read, _npm_files()))
    text = re.sub(r"\$\{(\w+)\??\}", lambda name: os.environ.get(name[1], ""), text)
    pairs = (re.sub(r"(^|\s)[;#].*", "", line).partition("=") for line in text.splitlines())
    return {key.strip(): value.strip().strip("\"'") for key, _, value in pairs}


def _npm_login(address: str, npm: Mapping[str, str]) -> str:
    """Return the `Authorization` value for the registry at `address` (`//host/path`), or ''.

    Like npm, it takes the login of the longest prefix of `address` that has one. Raises ValueError
    for a malformed `_password`.
    """
    address = address.rstrip("/")
    while address.strip("/"):
        for start in (f"{address}/:", f"{address}:"):
            if token := npm.get(f"{start}_authToken"):
                return f"Bearer {token}"
            if pair := npm.get(f"{start}_auth"):
                return f"Basic {pair}"
            if password := npm.get(f"{start}_password"):
                return _basic(npm.get(f"{start}username", ""), b64decode(password).decode())
        address = address.rpartition("/")[0]
    return ""


def _netrc_login(host: str) -> str:
    with suppress(OSError, ValueError, netrc.NetrcParseError):
        if entry := netrc.netrc(_path(_netrc_file())).hosts.get(host):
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
