"""Classifies an endpoint's errors by status, code and wording. This module does no I/O.

Vendors disagree on statuses: missing credit is 400, 402 or 429, and a router may put any error
into a response with status 200. Codes and wording are therefore read before the status.
A refusal that no rule here explains gets the cause `unknown`. crewlet.agents.models.model then
makes further requests to find out whether the message or the set-up is at fault.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from itertools import islice
from typing import Final, Literal

from msgspec import Struct, structs

from crewlet.agents.models.reply import RETRY_AFTER_S, SAFETY_STOP, ErrorKind, ModelError, decoded
from crewlet.agents.processes.stderr import printable

MAX_MESSAGE: Final = 200
"""Maximum characters of a vendor's message in a reason. Only these are classified, because the
rest may quote the request."""

RETRY_STATUS: Final = frozenset({408, 425, 429})
"""Statuses that, like 5xx, mean 'try later' and are not the message's fault."""

FIX_KEY: Final = "check `key`, or the vendor's own variable; `crewlet secret ls` names it"
FIX_WORKSPACE: Final = "make a key for one workspace"
FIX_CREDIT: Final = "add credit to the account"
FIX_MODEL: Final = "check `model` and `base_url`"
FIX_TOOLS: Final = "turn on tool calls at the server, or set `tools: false`"
FIX_API: Final = "set `api: responses`"
FIX_SETTING: Final = "change or remove the setting that the endpoint names"
FIX_LONG: Final = "use a model with a larger context, then replay the dead letter"
FIX_LIMIT: Final = "raise the account's spend limit, or wait until it is reset"
FIX_SCHEMA: Final = "offer the seat fewer tools, or not that one; `crewlet tools ls` lists them"
FIX_UNKNOWN: Final = "a request without any mail is refused too; check the account and the model"
FIX_PROXY: Final = "check the credentials in the proxy variable"

_BY_STATUS: Final = {
    401: FIX_KEY,
    402: FIX_CREDIT,
    403: "check that the key may use this model",
    404: FIX_MODEL,
    405: FIX_MODEL,
    407: FIX_PROXY,
    410: FIX_MODEL,
}


class _Rule(Struct, frozen=True):
    """Classifies an error whose text matches `pattern`.

    With `always`, the rule also holds under a status that otherwise means an outage.
    """

    kind: ErrorKind
    fix: str
    pattern: str
    always: bool = False
    cause: Literal["", "unknown", "conversation", "tools"] = ""


NO_IMAGES: Final = (
    r"(image|vision|multi-?modal).{0,40}(not|only) supported|not (a )?(support\w* )?multi-?modal"
    r"|support\w* (image|vision)"
)

_RULES: Final = (
    _Rule("declined", "", r"content_filter|content_policy|content management policy|was flagged"),
    _Rule("setup", FIX_SETTING, r"max_\w*tokens\W* is too large", cause="unknown"),
    _Rule(
        "too_long",
        FIX_LONG,
        r"context_length_exceeded|maximum (context|prompt) length|(prompt|input) is too long"
        r"|exceed(s|ed)? (the )?(available |model's |maximum )?(allowed )?(context|input length)"
        r"|exceeds the maximum number of tokens|longer than the (maximum model|model's context)"
        r"|no user query found",  # Ollama, after it has cut the prompt
        always=True,
    ),
    _Rule("rejected", "", NO_IMAGES, always=True, cause="conversation"),
    # The first message is the system prompt, which every conversation has.
    _Rule(
        "rejected",
        "",
        r"\b(messages\.\d|(messages|input|contents)\W?\[[1-9])",
        cause="conversation",
    ),
    # Before the credit: OpenAI gives a spend limit the type `insufficient_quota` too.
    _Rule(
        "setup",
        FIX_LIMIT,
        r"spend(ing)?[_ ](limit|cap)|API usage limits|organization_usage_limit|billing_hard_limit"
        r"|budget has been exceeded|key limit exceeded",
        always=True,
    ),
    _Rule("setup", FIX_LIMIT, r"usage limits"),
    _Rule(
        "setup",
        FIX_CREDIT,
        r"insufficient[_ ](quota|credit|balance|funds)|credit balance|out of credit|no credit"
        r"|billing_not_active",
        always=True,
    ),
    _Rule("setup", FIX_TOOLS, r"--jinja|--enable-auto-tool-choice", always=True),
    _Rule("setup", FIX_API, r"v1/responses"),
    _Rule("setup", FIX_TOOLS, r"support (tools|tool use)|(tools|calling)\W* (is|are) not supp"),
    _Rule("setup", FIX_SCHEMA, r"json schema conversion failed", always=True, cause="tools"),
    _Rule(
        "setup",
        FIX_SCHEMA,
        r"\btools(\.\d|\[\d|['`]?:)|invalid_function_parameters|schema for function|too many tools"
        r"|function.?declaration|toolConfig\.tools",
        cause="tools",
    ),
    _Rule("setup", FIX_WORKSPACE, r"anthropic-workspace-id"),
    _Rule("setup", FIX_KEY, r"security token .{0,40}(expired|invalid)"),
    _Rule("setup", FIX_KEY, r"(invalid|incorrect)[_ ]api[_ ]key|api key (not valid|expired)"),
    _Rule(
        "setup",
        FIX_MODEL,
        r"model_not_found|model_decommissioned|(no such|unknown|invalid|not a valid) model\b"
        r"|\bmodel \S+ (not found|does not exist)|model identifier is invalid",
    ),
    _Rule(
        "setup",
        FIX_SETTING,
        r"(unsupported|unknown)[_ ]parameter|unrecognized request arg",
        cause="unknown",
    ),
)

_CONTEXT_SIZE: Final = re.compile(
    r"(?:n_ctx |(?:context|prompt|input|model) (?:length|size|window)(?: is| of)? \(?"
    r"|tokens allowed \(?|tokens > |\+ \d+ > )(\d{3,9})\b(?!\)? (?:tokens\) )?exceeds)",
    re.IGNORECASE,
)
"""Finds the model's context size in an error, as in "maximum context length is 8192"."""
_WAIT: Final = re.compile(r"(?:retryDelay |(?:retry|try again) in )(\d{1,9}(?:\.\d+)?) ?s", re.I)
"""Finds the seconds to wait in an error, as in "try again in 20s"."""

# The keys of an error's JSON that hold codes, numbers, and texts or further errors.
_LABELS: Final = ("code", "error_code", "type", "param", "status", "reason")
_FIGURES: Final = ("n_ctx", "retryDelay")
_NESTED: Final = (
    *("error", "message", "detail", "msg", "metadata", "raw", "details", "errors"),
    *("misalignment", "detailed_explanation"),
)

_LATER: Final = (
    r"rate.?limit|overloaded|capacity|try (again|later)|timed? ?out|server_error|unavail"
)


class _VendorError(Struct, frozen=True):
    """`labels` joins the codes and the further texts. `status` is a numeric code, or 0."""

    message: str = ""
    labels: str = ""
    status: int = 0


def trouble(
    status: int,
    headers: Mapping[str, str],
    body: bytes,
    *,
    now: datetime,
    settings: Collection[str] = (),
) -> ModelError:
    """Classify a response whose status is not 200.

    `settings` names the optional fields that the request had. If the error mentions one, the set-up
    is taken to be at fault. If `settings` is a mapping, it gives each field's key in the company
    file, which the fix then names.
    """
    prefix = f"HTTP {status} from the endpoint"
    if 300 <= status < 400:
        return ModelError("setup", f"{prefix}: a redirect", "correct `base_url`")
    error = _classify(status, prefix, _read_body(body), settings)
    error = structs.replace(error, is_invalid=error.kind == "rejected" and status < 500)
    wait_s = retry_after_s(headers.get("retry-after", ""), now)
    if wait_s is None and (wait_ms := retry_after_s(headers.get("retry-after-ms", ""), now)):
        wait_s = wait_ms / 1000
    return error if wait_s is None else structs.replace(error, retry_after_s=wait_s)


def error_inside(found: object, settings: Collection[str] = (), status: int = 400) -> ModelError:
    """Classify an error that came inside a response with status 200.

    `status` is assumed if neither the error's code nor its wording implies one.
    """
    error = _read(found)
    if re.search(_LATER, f"{error.labels} {error.message}", re.IGNORECASE):
        status = 503
    prefix = f"error {error.status} from the endpoint" if error.status else "the endpoint failed"
    return _classify(error.status or status, prefix, error, settings)


def _classify(
    status: int, prefix: str, error: _VendorError, settings: Collection[str]
) -> ModelError:
    """Classify by the first matching rule, else by the status. `prefix` begins the reason."""
    if SAFETY_STOP in error.labels.split():
        words = error.message.replace(".: ", ". ")  # the message, and then its explanation
        return ModelError("declined", words or SAFETY_STOP, category=SAFETY_STOP)
    reason = f"{prefix}: {error.message}" if error.message else prefix
    words = f"{error.labels} {error.message}"
    is_temporary = status >= 500 or status in RETRY_STATUS
    for rule in _RULES:
        if (rule.always or not is_temporary) and re.search(rule.pattern, words, re.IGNORECASE):
            size = _CONTEXT_SIZE.search(words) if rule.kind == "too_long" else None
            tokens = int(size[1]) if size else 0
            return ModelError(rule.kind, reason, rule.fix, context_tokens=tokens, cause=rule.cause)
    if is_temporary:
        wait = _WAIT.search(words)
        return ModelError("outage", reason, "", float(wait[1]) if wait else RETRY_AFTER_S)
    if status in _BY_STATUS:
        # A firewall answers 403 to one message's text, and a router 404 to its images.
        is_guess = status in (403, 404)
        return ModelError("setup", reason, _BY_STATUS[status], cause="unknown" if is_guess else "")
    if status == 413:
        return ModelError("too_long", reason, FIX_LONG)
    for name in settings:
        if re.search(rf"\b{re.escape(name)}\b", words):
            key = settings[name] if isinstance(settings, Mapping) else name
            return ModelError("setup", reason, f"change or remove `{key}`", cause="unknown")
    return ModelError("rejected", reason, cause="unknown")


def naming_the_tool(error: ModelError, names: Sequence[str]) -> ModelError:
    """Add the tool's name to an error that refers to a tool by index, such as `tools[3]`.

    An error about tools without a valid index gets the number of tools that were sent.
    """
    if error.cause != "tools":
        return error
    indexes = re.findall(r"(?:tools|declarations)[.\[](\d{1,6})", error.reason)
    known = [names[int(index)] for index in indexes[-1:] if int(index) < len(names)]
    about = f"the tool {known[0]}" if known else f"of {len(names)} tools"
    return structs.replace(error, reason=f"{error.reason} ({about})")


def _read_body(body: bytes) -> _VendorError:
    value = decoded(body)
    if value is None and not body.lstrip().startswith(b"<"):  # a page of HTML is not quoted
        value = body.decode("utf-8", "replace")
    return _read(value)


def _read(found: object) -> _VendorError:
    """Collect the texts and codes. A router wraps the vendor's error in one of its own."""
    texts: list[str] = []
    labels: list[str] = []
    status = 0
    for key, value in islice(_leaves(found, "message", 0), 100):
        if key in _LABELS and re.fullmatch(r"[45][0-9][0-9]", str(value)):
            status = int(value)
        elif key in _FIGURES:
            labels.append(f"{key} {value!s:.20}")
        elif isinstance(value, str):
            (labels if key in _LABELS else texts).append(cut(value))
    shown = list(dict.fromkeys(filter(None, texts)))
    return _VendorError(": ".join(shown[:2]), " ".join(labels + shown[2:]), status)


def _leaves(found: object, key: str, depth: int) -> Iterator[tuple[str, str | int]]:
    """Yield each string and integer under the known keys of an error, with its key."""
    if isinstance(found, str) and found.startswith("{"):
        found = decoded(found) or found
    if isinstance(found, str | int):
        yield key, found
    elif isinstance(found, list) and depth < 10:
        for one in found[:10]:
            yield from _leaves(one, key, depth + 1)
    elif isinstance(found, dict) and depth < 10:
        for name in (*_LABELS, *_FIGURES, *_NESTED):
            yield from _leaves(found.get(name), name, depth + 1)


def retry_after_s(value: str, now: datetime) -> float | None:
    """Parse `Retry-After` (seconds or a date) into seconds; None if it is invalid."""
    value = value.strip()
    if seconds := re.fullmatch(r"\+?([0-9]+\.?[0-9]*|\.[0-9]+) ?s?", value.partition(",")[0]):
        return float(seconds[1][:12])
    try:
        at = parsedate_to_datetime(value)
    except ValueError, TypeError, IndexError, OverflowError:
        return None
    at = at if at.tzinfo is not None else at.replace(tzinfo=UTC)
    return max(0.0, (at - now).total_seconds())


def cut(text: str) -> str:
    """Put the text on one printable line of at most MAX_MESSAGE characters, plus `...`."""
    text = printable(" ".join(text.split()))
    return text if len(text) <= MAX_MESSAGE else text[:MAX_MESSAGE] + "..."
