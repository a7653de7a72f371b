"""What the doubles share: a script's answers, a request in neutral form, and rules for schemas."""

import base64
import functools
import hashlib
import json
import re
from dataclasses import dataclass, field

from crewlet.company.model_names import retired_on

IMAGE_TYPES = ("image/png", "image/jpeg", "image/gif", "image/webp")


@dataclass
class Answer:
    """`calls` are pairs of a name and arguments. A name may be the end of an offered tool's name.

    `thoughts` is the number of reasoning blocks; None leaves it to the vendor. `cut` ends the
    answer at its length limit. `usage` is the input and the output tokens.
    """

    text: str = ""
    calls: tuple | list = ()
    thoughts: int | None = None
    cut: bool = False
    usage: tuple | None = None


@dataclass
class Failure:
    """An error that the script wants, in the vendor's format."""

    status: int
    message: str = ""
    headers: dict = field(default_factory=dict)


@dataclass
class Asked:
    """A request. `messages` have `role` (user, assistant or tool), `text` and `calls` (names)."""

    protocol: str
    model: str
    body: dict
    headers: dict
    system: str = ""
    tools: list = field(default_factory=list)
    messages: list = field(default_factory=list)
    may_call: bool = True
    is_streamed: bool = False
    url: str = ""

    @property
    def key(self):
        """Anthropic's SDK sends it as a bearer token, and Claude Code in a header of its own."""
        bearer = self.headers.get("authorization", "").removeprefix("Bearer ")
        return self.headers.get("x-api-key") or bearer

    @property
    def tokens(self):
        """A token for four bytes, and 1,600 for an image."""
        text = json.dumps(self.body, separators=(",", ":"), ensure_ascii=False)
        text, images = re.subn(r'(?:"data":"|;base64,)[\w+/=-]{200,}', "", text)
        return len(text.encode()) // 4 + 1600 * images

    def said(self, role, text, calls=()):
        self.messages.append({"role": role, "text": text, "calls": list(calls)})


class Refusal(Exception):
    """A request breaks the rule that `source` documents."""

    def __init__(self, message, source, status=400, **fields):
        super().__init__(f"{message} [{source}]")
        self.message, self.status, self.fields = message, status, fields


def require(holds, message, source, status=400, **fields):
    if not holds:
        raise Refusal(message, source, status, **fields)


def require_served(model, message, **fields):
    """A model with an announced end counts as ended, so that no test depends on the date."""
    require(not retired_on(model), message, "crewlet/company/model_names.py", 404, **fields)


def digest(*values):
    return hashlib.sha256(json.dumps(values, sort_keys=True).encode()).hexdigest()[:16]


def sealed(text):
    """Base64 with `+` and `/` in it, which a careless client changes."""
    return base64.b64encode(b"\xfb\xff\xfe" + text.encode()).decode()


def unsealed(signature):
    try:
        return base64.b64decode(signature.replace("-", "+").replace("_", "/"))[3:].decode()
    except ValueError:
        return ""


def halves(text):
    return [part for part in (text[: len(text) // 2], text[len(text) // 2 :]) if part]


def text_in(content):
    if isinstance(content, str):
        return content
    return "\n".join(part["text"] for part in content or () if "text" in part)


def subschemas(schema):
    """Yield a JSON Schema and all schemas in it."""
    if not isinstance(schema, dict):
        return
    yield schema
    inner = [schema.get(key) for key in ("items", "additionalProperties", "not")]
    inner += [one for key in ("anyOf", "oneOf", "allOf") for one in schema.get(key, ())]
    inner += [one for key in ("properties", "$defs") for one in schema.get(key, {}).values()]
    for one in inner:
        yield from subschemas(one)


def is_json_schema(schema):
    return _is_json_schema(json.dumps(schema))


@functools.cache
def _is_json_schema(text):
    from jsonschema import Draft202012Validator as Validator

    return Validator(Validator.META_SCHEMA).is_valid(json.loads(text))
