"""Chooses the proxy and the trusted authorities for each client that crewlet opens or starts.

The broker is the exception: its connections have their own keys in the node file.
"""

import hashlib
import os
import re
import ssl
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from crewlet.common import disk

_LIBRARY_VARIABLES: Final = ("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE")
"""The variables from which Python libraries take their file of trusted certificates."""
_PROGRAM_VARIABLES: Final = (
    *_LIBRARY_VARIABLES,
    "CURL_CA_BUNDLE",
    "GIT_SSL_CAINFO",
    "NODE_EXTRA_CA_CERTS",
)

TRUST_FILES: Final = (*_PROGRAM_VARIABLES, "PIP_CERT")
TRUST_VARIABLES: Final = (*TRUST_FILES, "SSL_CERT_DIR", "GIT_SSL_CAPATH")
"""Each names a file or a folder of certificates."""

VARIABLES: Final = (
    *("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY"),
    *("http_proxy", "https_proxy", "all_proxy", "no_proxy"),
    *("NODE_USE_ENV_PROXY", "NODE_USE_SYSTEM_CA"),
    *("UV_NATIVE_TLS", "UV_SYSTEM_CERTS", "UV_TLS_CA_STORE"),
    *TRUST_VARIABLES,
)
"""What a process needs of the node's environment to reach the network as the node does."""

UNTRUSTED: Final = "the server's certificate is not trusted"
FIX_TRUST: Final = (
    "if a private authority signed it, add that to the system's store or name its file in "
    "NODE_EXTRA_CA_CERTS, and restart the node"
)

_ANCHORS: Final = (
    "/usr/local/share/ca-certificates",
    "/etc/pki/ca-trust/source/anchors",
    "/etc/pki/trust/anchors",
    "/etc/ca-certificates/trust-source/anchors",
)
"""Where an administrator adds an authority on Debian and Alpine, Fedora, SUSE and Arch."""

_STORES: Final = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
)
"""The systems' stores. A Python from conda or uv has other paths compiled in."""

_PEM: Final = re.compile(rb"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----")


class NetworkSetupError(OSError):
    """The environment names an unusable proxy or file of certificates. The text has no secret."""

    def __init__(self, reason: str, fix: str) -> None:
        super().__init__(reason)
        self.fix = fix


@dataclass(frozen=True)
class Route:
    """How to reach a URL. `variable` is the one that named the proxy."""

    tls: ssl.SSLContext
    variable: str = ""
    proxy: str | None = field(default=None, repr=False)

    def transport(self, *, blocking: bool = False, **options: Any) -> Any:
        """Return a pool of connections on this route. Raises NetworkSetupError."""
        import httpx2

        try:
            proxy = httpx2.Proxy(self.proxy, ssl_context=self.proxy_tls) if self.proxy else None
            pool = httpx2.HTTPTransport if blocking else httpx2.AsyncHTTPTransport
            return pool(proxy=proxy, verify=self.tls, **options)
        except (httpx2.InvalidURL, ValueError, ImportError) as error:
            why = "needs the package socksio" if isinstance(error, ImportError) else "is invalid"
            fix = f"correct {self.variable} or add the endpoint to NO_PROXY, and restart the node"
            raise NetworkSetupError(f"the proxy in {self.variable} {why}", fix) from None

    @property
    def proxy_tls(self) -> ssl.SSLContext | None:
        return self.tls if (self.proxy or "").lower().startswith("https:") else None


def route(url: str) -> Route:
    """Choose the trust and the proxy for `url`. Raises NetworkSetupError."""
    variable, proxy = proxy_for(url, os.environ) or ("", None)
    return Route(tls_context(), variable, proxy)


def websocket_options(url: str) -> dict[str, Any]:
    """Return the route as arguments of `websockets.connect`."""
    chosen = route(url.replace("ws", "http", 1))
    options: dict[str, Any] = {"proxy": chosen.proxy}
    if url.startswith("wss:"):
        options["ssl"] = chosen.tls
    if chosen.proxy_tls:
        options["proxy_ssl"] = chosen.proxy_tls
    return options


def setup_error(error: BaseException | None) -> NetworkSetupError | None:
    """Return the wrong set-up behind a failed request, or None if a retry may help."""
    for _ in range(20):  # a chain of causes can be a circle
        if error is None or isinstance(error, NetworkSetupError):
            return error
        if isinstance(error, ssl.SSLCertVerificationError):
            why = getattr(error, "verify_message", None) or error
            return NetworkSetupError(f"{UNTRUSTED}: {why}", FIX_TRUST)
        error = error.__cause__ or error.__context__
    return None


def describe(error: BaseException) -> str:
    """Say why a request failed, without the error's own text, which may quote a token."""
    wrong = setup_error(error)
    return f"{wrong}; {wrong.fix}" if wrong else type(error).__name__


def tls_context() -> ssl.SSLContext:
    """Return a context that trusts the public authorities, the system's, and TRUST_VARIABLES.

    SSL_CERT_FILE replaces the first two, as it does for OpenSSL. The first call reads the files.
    """
    only = os.environ.get("SSL_CERT_FILE", "")
    return _context("" if _is_merged(only) else only, _named(os.environ))


@lru_cache(maxsize=4)
def _context(only: str, named: tuple[Path, ...]) -> ssl.SSLContext:
    """Build the context. `only` is a file that replaces the default authorities, or ''."""
    # Not `create_default_context`: since Python 3.13 it refuses roots that curl and browsers
    # accept, such as those of some proxies, whose Basic Constraints are not marked critical.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if only:
        try:
            context.load_verify_locations(only)
        except OSError as error:
            reason = f"the CA certificates in {only} cannot be read: {type(error).__name__}"
            raise NetworkSetupError(reason, "correct SSL_CERT_FILE and restart the node") from None
    elif sys.platform == "darwin":
        import truststore  # it asks the keychain

        context = truststore.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    else:
        context.set_default_verify_paths()
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    for path in named if only else (*_default_stores(), *named):
        with suppress(OSError):  # it may be meant for another program; `doctor` names it
            if path.is_dir():
                context.load_verify_locations(capath=path)
            elif path != Path(only):
                context.load_verify_locations(path)
    return context


def trust_for_programs(env: Mapping[str, str]) -> dict[str, str]:
    """Return the variables to add to `env` so that any program trusts a private authority.

    Each program reads its own variable, and most then trust only that file. So all the variables
    name one merged file, with the public and the private authorities. Without a private authority,
    nothing is added.
    """
    missing = [name for name in _PROGRAM_VARIABLES if not env.get(name)]
    merged = _merged_file(_named(env)) if missing else None
    return dict.fromkeys(missing, str(merged)) if merged else {}


def trust_in_libraries() -> None:
    """Set this process's variables so that libraries with their own connections trust the same."""
    added = trust_for_programs(os.environ)
    os.environ.update({name: added[name] for name in _LIBRARY_VARIABLES if name in added})


def trust_paths() -> list[Path]:
    """Return the files and folders of certificates that a sandbox must show."""
    return list(dict.fromkeys(_paths({**os.environ, **trust_for_programs(os.environ)})))


def authorities() -> bytes:
    """Return the certificates of the public and the private authorities, in PEM form."""
    return _merged(_named(os.environ) or tuple(_default_stores()))


def certificates_in(path: Path) -> list[bytes]:
    """Return the PEM certificates of a file or a folder; none if it cannot be read."""
    certificates = []
    with suppress(OSError):
        for file in sorted(path.iterdir()) if path.is_dir() else [path]:
            with suppress(OSError):
                certificates += _PEM.findall(file.read_bytes())
    return certificates


def _paths(env: Mapping[str, str]) -> Iterator[Path]:
    for name in TRUST_VARIABLES:
        yield from (Path(one).absolute() for one in env.get(name, "").split(os.pathsep) if one)


def _named(env: Mapping[str, str]) -> tuple[Path, ...]:
    """Return the certificate paths that the user has set in `env`, without our merged file."""
    return tuple(dict.fromkeys(path for path in _paths(env) if not _is_merged(path)))


def _default_stores() -> list[Path]:
    import certifi

    of_system = [path for path in map(Path, _STORES) if path.exists()]
    return [Path(certifi.where()), *of_system[:1]]


def _is_merged(path: str | Path) -> bool:
    """Whether the path is that of a file from `_merged_file`."""
    return Path(path).name.startswith("crewlet-authorities-")


@lru_cache(maxsize=4)
def _merged(named: tuple[Path, ...]) -> bytes:
    """Return the default and the `named` certificates as PEM, or b'' if none is private."""
    if not named and not any(any(Path(folder).glob("*")) for folder in _ANCHORS):
        return b""
    certificates = (one for path in (*_default_stores(), *named) for one in certificates_in(path))
    return b"\n".join([*dict.fromkeys(certificates), b""])


def _merged_file(named: tuple[Path, ...]) -> Path | None:
    """Return a file in the user's cache with `_merged`. None if none is needed or can be written.

    The file is checked at each call, because a cache may be emptied while the node runs.
    """
    if not (content := _merged(named)):
        return None
    digest = hashlib.sha256(repr(named).encode()).hexdigest()[:16]
    try:
        folder = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "crewlet"
        path = folder / f"crewlet-authorities-{digest}.pem"
        if not path.exists() or path.read_bytes() != content:
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            with disk.replacing(path, mode=0o666, durable=False) as file:
                file.write(content)
    except OSError, RuntimeError:  # without a home folder, programs keep their own trust
        return None
    return path


def proxy_for(url: str, env: Mapping[str, str]) -> tuple[str, str] | None:
    """Return the variable that names the proxy for `url`, and the proxy's URL. None without one.

    This is not left to httpx2, which fails if an entry of NO_PROXY is an IPv6 network.
    """
    target = urlsplit(url)
    host = target.hostname or ""
    port = target.port or (443 if target.scheme == "https" else 80)
    excluded = _variable("no", env)[1].lower().replace(",", " ").split()
    if any(_excludes(entry, host, port) for entry in excluded):
        return None
    for scheme in (target.scheme, "all"):
        name, value = _variable(scheme, env)
        if value:
            return name, value if "://" in value else f"http://{value}"
    return None


def _variable(prefix: str, env: Mapping[str, str]) -> tuple[str, str]:
    """Return the name and value of `PREFIX_proxy`. The lower-case variable wins."""
    name = f"{prefix}_proxy" if f"{prefix}_proxy" in env else f"{prefix.upper()}_PROXY"
    return name, env.get(name, "").strip()


def _excludes(entry: str, host: str, port: int) -> bool:
    """Whether an entry of NO_PROXY matches. One that cannot be read matches nothing."""
    if entry == "*":
        return True
    entry = entry.rpartition("://")[2].rstrip("/")
    if entry.startswith("[") or entry.count(":") == 1:
        entry = entry.removesuffix(f":{port}")
    try:
        return ip_address(host) in ip_network(entry.strip("[]"), strict=False)
    except ValueError:
        domain = entry.lstrip("*.")
        return bool(domain) and (host == domain or host.endswith(f".{domain}"))
