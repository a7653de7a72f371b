"""The list of the node's secrets, and their removal from text.

A handler's exception, stderr or answer may quote a key, for example inside a URL.
"""

import os
import re
from collections import Counter
from collections.abc import Collection, Iterable
from typing import Any, Final

HIDDEN: Final = "***"

MIN_LENGTH: Final = 8
"""Shorter values are left alone: they would also match ordinary words and numbers."""

OWN_VARIABLE: Final = re.compile(r"CREWLET_.*(SECRET|TOKEN|PASSWORD|CREDENTIALS?|KEY)")
"""Names of crewlet's own secret variables."""

OWN_TOKEN: Final = re.compile(r"crewlet_([a-z0-9][a-z0-9_-]{0,62})_[0-9a-f]{64}")
"""A token, a session or the code of a login link. The node has only their digests, so it knows
them by their shape."""

_SECRET_NAME: Final = re.compile(r"(SECRET|TOKEN|PASSWORD|PASSWD|(^|_|API)KEY|TOKEN_BEDROCK)$")
_BARE_KEY: Final = re.compile(r"(^|_)KEY$")
_SECRET_KEY: Final = re.compile(r"(API|SECRET|ACCESS|PRIVATE|AUTH|MASTER|SIGNING|ENCRYPTION)_KEY$")
"""Names that end in `_KEY` and are surely secrets, unlike `SORT_KEY`."""
_SETTINGS_PART: Final = re.compile(
    r"[A-Za-z][a-z]{,13}([A-Z][a-z]{2,13}|At|By|Id|On){,3}\d{,5}|[A-Z]{1,14}|\d{1,10}|\w{,3}"
)
"""A part of a name or a path, such as `createdAt`, `2027` or `s3`."""

_WORD: Final = re.compile(r"[A-Za-z][a-z]{,19}")

_SETTING_KEY: Final = re.compile(r"(PROJECT|SPACE)_KEY$")
_HINT: Final = re.compile(
    r"SECRET|TOKEN|PASSW|PHRASE|CREDENTIAL|COOKIE|AUTHORIZATION|(KEY|PASS|PWD)S?(_|$)"
    r"|(^|_)(PAT|PIN|PW|AUTH|SESSION)(_|$)"
)
_NAME: Final = rf"(?:{_WORD.pattern}|[A-Z]{{1,12}})(?:[-_. ](?:{_WORD.pattern}|\d{{1,4}})){{,2}}"
"""Up to three plain words, such as `production` or `eu-west-1`. A pass phrase has more."""
_LABEL: Final = r"[a-z0-9-]{1,63}"
_DOMAIN: Final = rf"(?:{_LABEL}\.)+[a-z]{{2,12}}|[\d.]{{7,15}}"
_SETTING: Final = re.compile(
    rf"{_NAME}(?:, ?{_NAME})*"
    rf"|(?:[\w.+-]{{1,30}}@)?(?:{_DOMAIN})(?::\d{{1,5}})?"
    rf"|localhost:\d{{1,5}}"
    rf"|(?:[a-z][a-z0-9+]*://{_LABEL}(?:\.{_LABEL})*(?::\d{{1,5}})?|[.~]*(?=/))"
    r"(?P<path>/[\w./~-]*)?"
)
"""Words, a list of them, a mail address, a host, or a URL or path without a password or query."""

KEPT_RENEWED: Final = 32
"""How many values of one renewed secret stay hidden. Older ones have expired."""

_registered: set[str] = set()
_used_names: set[str] = set()
_renewed: dict[str, list[str]] = {}
_changes: Counter[str] = Counter()


def register(secrets: Iterable[str]) -> None:
    """Withhold these values from children and hide them in text.

    That lasts for the life of the process, because a replaced key may still be valid.
    """
    _registered.update(secrets)
    _changes["registered"] += 1


def register_names(names: Iterable[str]) -> None:
    """Note the variables that the company file refers to.

    If the name of such a variable suggests a secret, its value counts as one even if it does not
    look random.
    """
    _used_names.update(names)
    _changes["registered"] += 1


def register_renewed(name: str, secrets: Iterable[str]) -> None:
    """Like `register`, for the latest values of a secret that is replaced again and again."""
    latest = [secret for secret in secrets if secret]
    values = [*(one for one in _renewed.get(name, ()) if one not in latest), *latest]
    _renewed[name] = values[-KEPT_RENEWED:]
    _registered.difference_update(values[:-KEPT_RENEWED])
    register(latest)


def registrations() -> int:
    """A number that changes whenever a secret is registered."""
    return _changes["registered"]


def is_secret_name(name: str) -> bool:
    return _SECRET_NAME.search(name) is not None


def suggests_secret(name: str) -> bool:
    """Whether any part of the name of a variable or a header hints at a secret.

    This is wider than `is_secret_name`, which masks variables that the company does not use.
    """
    name = name.upper().replace("-", "_")
    return _HINT.search(_SETTING_KEY.sub("", name)) is not None


def is_setting(name: str, value: str) -> bool:
    """Whether a variable is known to hold no secret, as `APP_ENV=production` does."""
    match = None if suggests_secret(name) else _SETTING.fullmatch(value)
    return match is not None and not _looks_random(match["path"] or "")


def is_secret(name: str, value: str) -> bool:
    """Whether a variable holds a secret. A bare `_KEY` may be a setting, as SORT_KEY=created_at."""
    if not is_secret_name(name):
        return False
    is_doubtful = _BARE_KEY.search(name) and not _SECRET_KEY.search(name)
    is_used = name in _used_names and not _SETTING_KEY.search(name)
    return not is_doubtful or is_used or _looks_random(value)


def _looks_random(value: str) -> bool:
    """Whether some part of the value is neither a word nor a short number."""
    return not all(map(_SETTINGS_PART.fullmatch, re.split(r"[-_./:~#,\s]+", value)))


def node_secrets() -> set[str]:
    """The secrets that the node itself uses: the registered ones and crewlet's own variables."""
    own_variables = {
        os.environ.get(name, "") for name in os.environ if OWN_VARIABLE.fullmatch(name)
    }
    return (own_variables | _registered) - {""}


def known_secrets(*, with_doubtful: bool = False) -> list[str]:
    """The registered values and those of variables that hold a secret, longest first.

    `with_doubtful` adds the value of every `_KEY` variable, even if it looks like a setting. That
    suits a log, which loses nothing by a needless mask.
    """
    variables = ((name, os.environ.get(name, "")) for name in filter(is_secret_name, os.environ))
    named = {value for name, value in variables if with_doubtful or is_secret(name, value)}
    secrets = {value.strip() for value in named | _registered}
    # If a shorter secret inside a longer one went first, the rest of the longer would show.
    return sorted((value for value in secrets if len(value) >= MIN_LENGTH), key=len, reverse=True)


def redacted(text: str, secrets: Iterable[str] | None = None) -> str:
    """Replace each of `secrets` (by default the known ones), and crewlet's own tokens."""
    if not text:
        return text
    for secret in known_secrets() if secrets is None else secrets:
        text = text.replace(secret, HIDDEN)
    return OWN_TOKEN.sub(HIDDEN, text) if "crewlet_" in text else text


def redacted_for_storage(text: str) -> str:
    """Like `redacted`, for text that is stored, where a needless mask destroys data for good.

    A plain word stays if only a variable's name suggests it, as in POSTGRES_PASSWORD=postgres.
    """
    if len(text) < MIN_LENGTH:
        return text
    return redacted(text, filter(_is_certain, known_secrets()))


def _is_certain(secret: str) -> bool:
    """Whether a value is surely a secret.

    It is if it was registered, is not a plain word, or is in a secret variable that the company
    file refers to.
    """
    if secret in _registered or not _WORD.fullmatch(secret):
        return True
    return any(os.environ.get(name) == secret for name in filter(is_secret_name, _used_names))


def redacted_data(data: Any, verbatim: Collection[str] = ()) -> Any:
    """Apply `redacted_for_storage` to each string in JSON data. Fields in `verbatim` stay as is."""
    match data:
        case str():
            return redacted_for_storage(data)
        case list():
            return [redacted_data(one, verbatim) for one in data]
        case dict():
            return {
                name: one if name in verbatim else redacted_data(one, verbatim)
                for name, one in data.items()
            }
    return data
