"""The keys `oidc`, `proxy` and `join` under `dashboard` in the node file."""

import re
from collections.abc import Iterator, Mapping
from typing import Final, Literal
from urllib.parse import urlsplit

from msgspec import Struct

from crewlet.company.key import Key, Section
from crewlet.company.reader import SectionValues
from crewlet.company.secret import Secret

SHORTEST_SECRET: Final = 16
PROXY_SECRET_HEADER: Final = "X-Crewlet-Proxy-Secret"  # noqa: S105 - a header's name

_LOOPBACK: Final = ("localhost", "127.0.0.1", "::1")


class OidcSettings(Struct, frozen=True, kw_only=True):
    """An OpenID Connect provider. A public client has no secret."""

    issuer: str
    client_id: str
    client_secret: Secret | None = None


class ProxySettings(Struct, frozen=True, kw_only=True):
    """A proxy that logs people in, and states their e-mail address in `header`."""

    header: str
    secret: Secret


class JoinSettings(Struct, frozen=True, kw_only=True):
    """An unknown visitor with a verified address at exactly this domain becomes a person."""

    domain: str
    role: Literal["viewer", "operator"] = "viewer"

    def covers(self, email: str) -> bool:
        domain = email.strip().partition("@")[2]
        return domain.isascii() and domain.lower() == self.domain.lower()


SIGN_IN_KEYS: Final = {
    "oidc": Key(shape="table", of="oidc", about="Sign people in with OpenID Connect."),
    "proxy": Key(shape="table", of="trusted proxy", about="A proxy that states who a person is."),
    "join": Key(shape="table", of="join", about="Who becomes a person by signing in."),
}

SIGN_IN_SECTIONS: Final[Mapping[str, Section]] = {
    "oidc": {
        "issuer": Key(required=True, example="https://id.example.com", about="The provider."),
        "client_id": Key(required=True, example="crewlet", about="The client's id there."),
        "client_secret": Key(
            shape="secret", example="${OIDC_SECRET}", about="Its secret, unless it is public."
        ),
    },
    "trusted proxy": {
        "header": Key(
            required=True, example="X-Forwarded-Email", about="Holds the person's e-mail address."
        ),
        "secret": Key(
            shape="secret",
            required=True,
            example="${PROXY_SECRET}",
            about=f"What the proxy sends as `{PROXY_SECRET_HEADER}`.",
        ),
    },
    "join": {
        "domain": Key(required=True, example="example.com", about="The addresses' exact domain."),
        "role": Key(
            default="viewer",
            choices=("viewer", "operator"),
            example="operator",
            about="The new person's role.",
        ),
    },
}


def read_sign_in(dashboard: SectionValues) -> dict[str, object]:
    """Return the three fields of `DashboardSettings`."""
    oidc, proxy, join = (dashboard.record(key) for key in SIGN_IN_KEYS)
    fields: dict[str, object] = dict.fromkeys(SIGN_IN_KEYS)
    if oidc is not None:
        fields["oidc"] = oidc.onto(OidcSettings(issuer="", client_id=""))
    if proxy is not None:
        fields["proxy"] = proxy.onto(ProxySettings(header="", secret=Secret("")))
    if join is not None:
        fields["join"] = join.onto(JoinSettings(domain=""))
    return fields


def sign_in_faults(
    url: str, oidc: OidcSettings | None, proxy: ProxySettings | None, join: JoinSettings | None
) -> Iterator[tuple[str, str]]:
    """Yield each key whose settings cannot work or are unsafe, with the reason."""
    if oidc is not None and not url:
        yield "oidc", "it needs `dashboard.url`, to which the provider sends the browser back"
    if oidc is not None and not is_protected(oidc.issuer):
        yield "oidc", "`issuer` must be an https URL, or an http URL on this machine"
    if proxy is not None and not re.fullmatch(r"[A-Za-z0-9_-]+", proxy.header):
        yield "proxy", "`header` must be the name of a header, such as X-Forwarded-Email"
    if proxy is not None and len(proxy.secret.reveal().strip()) < SHORTEST_SECRET:
        yield "proxy", f"`secret` needs {SHORTEST_SECRET} characters; try `openssl rand -hex 32`"
    if join is not None and not (oidc or proxy):
        yield "join", "it needs `oidc` or `proxy`"
    if join is not None and not re.fullmatch(r"[A-Za-z0-9-]+(\.[A-Za-z0-9-]+)*", join.domain):
        yield "join", "`domain` must be what follows the @, such as example.com"
    if join is not None and str(join.role) not in ("viewer", "operator"):
        yield "join", "`role` must be viewer or operator"


def is_protected(url: str) -> bool:
    """Whether a secret may be sent to this URL: it is HTTPS, or HTTP to this machine."""
    try:
        parts = urlsplit(url)
    except ValueError:
        return False
    local = parts.scheme == "http" and parts.hostname in _LOOPBACK
    return local or (parts.scheme == "https" and bool(parts.hostname))
