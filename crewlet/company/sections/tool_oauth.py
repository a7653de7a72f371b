"""`oauth` of a tool server: how its tokens are obtained."""

from typing import Final, Literal
from urllib.parse import urlsplit

from msgspec import Struct, structs

from crewlet.company.key import Key
from crewlet.company.origins import origin_of
from crewlet.company.problems import Report
from crewlet.company.reader import SectionValues
from crewlet.company.scalars import url_fault
from crewlet.company.secret import Secret

TOOL_OAUTH: Final = {
    "grant": Key(
        shape="line",
        choices=("login", "client_credentials", "id_token"),
        default="login",
        example="client_credentials",
        about="`login` needs `crewlet tools login` once; the other two need no person.",
    ),
    "account": Key(
        shape="line",
        example="reviewer",
        about="Names a login. Seats with the same `url` and `account` share it.",
    ),
    "scopes": Key(
        shape="lines",
        example="[issues.write]",
        about="The scopes to ask for; for a login, by default those that the server names.",
    ),
    "issuer": Key(
        shape="line",
        example="https://login.example.com",
        about="The authorization server. The client's credentials go to no other.",
    ),
    "client_id": Key(
        shape="line",
        example="crewlet",
        about="A client that is registered at `issuer`. Without it, a login registers one.",
    ),
    "client_secret": Key(shape="secret", example="${CLIENT_SECRET}", about="The client's secret."),
    "private_key": Key(
        shape="secret",
        example="${CLIENT_KEY}",
        about="The client's key in PEM, in place of `client_secret`.",
    ),
    "client_metadata_url": Key(
        shape="line",
        example="https://example.com/crewlet.json",
        about="Your client metadata document, for a login without `client_id`.",
    ),
    "id_token_file": Key(
        shape="line",
        example="/run/secrets/id-token",
        about="For `id_token`: a file with a current ID token of your identity provider.",
    ),
    "idp_token_url": Key(
        shape="line",
        example="https://idp.example.com/token",
        about="For `id_token`: where that provider exchanges the token.",
    ),
    "idp_client_id": Key(
        shape="line", example="crewlet", about="For `id_token`: the client at that provider."
    ),
}

_NEEDS: Final = {
    "client_id": ("issuer",),
    "client_secret": ("client_id",),
    "private_key": ("client_id",),
    "grant: client_credentials": ("client_id",),
    "grant: id_token": ("client_id", "id_token_file", "idp_token_url"),
}
"""For a key or a kind of grant, the other keys that it requires."""
_LOOPBACK: Final = ("localhost", "127.0.0.1", "::1")


class OAuthSpec(Struct, frozen=True, kw_only=True):
    """The keys of `oauth`, after inheritance."""

    grant: Literal["login", "client_credentials", "id_token"] = "login"
    account: str = ""
    scopes: tuple[str, ...] = ()
    issuer: str = ""
    client_id: str = ""
    client_secret: Secret | None = None
    private_key: Secret | None = None
    client_metadata_url: str = ""
    id_token_file: str = ""
    idp_token_url: str = ""
    idp_client_id: str = ""


def read_oauth(server: SectionValues, outer: OAuthSpec | None, report: Report) -> OAuthSpec | None:
    """Return `outer` with the keys that this level states."""
    if (record := server.record("oauth")) is None:
        return outer
    spec = record.onto(_still_valid(outer or OAuthSpec(), record))

    def has(key: str) -> bool:
        return key == f"grant: {spec.grant}" or record.has(key) or bool(getattr(spec, key, ""))

    for key, needed in _NEEDS.items():
        if has(key) and (missing := [f"`{name}`" for name in needed if not has(name)]):
            problem = f"`{key}` needs {' and '.join(missing)}"
            report.add_unless_stored(record.location, record.path, problem)
    if has("client_secret") and has("private_key"):
        report.add(record.location, record.path, "write either `client_secret` or `private_key`")
    elif spec.grant == "client_credentials" and not has("client_secret") and not has("private_key"):
        problem = "`grant: client_credentials` needs `client_secret` or `private_key`"
        report.add_unless_stored(record.location, record.path, problem)
    for key in ("issuer", "client_metadata_url", "idp_token_url"):
        url = record.line(key)
        if url and (fault := url_fault(url, TOOL_OAUTH[key].example) or unencrypted(url)):
            report.add(*record.at(key), f"{record.written(key)} {fault}")
    return spec


def _still_valid(outer: OAuthSpec, record: SectionValues) -> OAuthSpec:
    """Return `outer` without the secrets that were written for a host which this level replaces."""

    def is_moved(key: str) -> bool:
        old, new = getattr(outer, key), record.line(key)
        return bool(old and new) and origin_of(old) != origin_of(new)

    if is_moved("issuer"):
        outer = structs.replace(outer, client_secret=None, private_key=None)
    return structs.replace(outer, id_token_file="") if is_moved("idp_token_url") else outer


def unencrypted(url: str) -> str:
    """Say why a valid URL must not receive tokens, or return ''."""
    parts = urlsplit(url)
    is_safe = parts.scheme == "https" or parts.hostname in _LOOPBACK
    return "" if is_safe else "must start with https://, because it receives tokens"
