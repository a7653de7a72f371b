"""Turns an MCP server's form into a question for a person, and parses the answer. No I/O.

During a tool call, a server may ask for input (an "elicitation"). The person answers in plain text,
such as `yes`, `no`, or a line `name: value` for each field.
"""

import json
import math
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final, Literal

from msgspec import Struct

MAX_MESSAGE_CHARS: Final = 1500
MAX_FIELDS: Final = 30
MAX_FORM_CHARS: Final = 32_000

_YES: Final = re.compile(r"(?i)(yes|true)[\s.!]*")
_NO: Final = re.compile(r"(?i)(no|false)[\s.!]*")
_NUMBERS: Final[Mapping[str, type]] = {"integer": int, "number": float}


class Form(Struct, frozen=True, kw_only=True):
    """A question with `fields` to fill in, or with a `url` to visit.

    `repeatable` is True if the server has ended the tool call in order to ask, so the call can
    safely be made again. Otherwise the call is still running and waits for the answer.
    """

    message: str
    fields: Mapping[str, Mapping[str, Any]] = {}
    required: tuple[str, ...] = ()
    url: str = ""
    repeatable: bool = False


class Reply(Struct, frozen=True):
    action: Literal["accept", "decline", "cancel"]
    content: dict[str, Any] | None = None


CANCEL: Final = Reply("cancel")
DECLINE: Final = Reply("decline")


def form_of(message: str, schema: Mapping[str, Any], url: str, *, repeatable: bool) -> Form:
    """Build a form from a server's message and the JSON schema of the fields that it asks for.

    Raises ValueError if the schema is too large or is not one of the flat ones that MCP allows.
    """
    fields = schema.get("properties") or {}
    required = schema.get("required") or []
    if not isinstance(fields, dict) or not all(isinstance(one, dict) for one in fields.values()):
        raise ValueError("the form's `properties` are not schemas")
    if len(fields) > MAX_FIELDS or not isinstance(required, list):
        raise ValueError(f"a form has at most {MAX_FIELDS} fields, and `required` is a list")
    if len(json.dumps(fields)) + len(url) > MAX_FORM_CHARS:
        raise ValueError(f"a form has at most {MAX_FORM_CHARS} characters")
    return Form(
        message=message[:MAX_MESSAGE_CHARS],
        fields=fields,
        required=tuple(name for name in fields if name in required),
        url=url,
        repeatable=repeatable,
    )


def question(tool: str, form: Form) -> str:
    """The text for a person, with the ways to answer."""
    lines = [f"The tool {tool} needs an answer: {form.message}"]
    if form.url:
        lines += [form.url, "Answer `yes` when you have finished there, or `no` to decline."]
    elif not form.fields or _is_confirmation(form):
        lines.append("Answer `yes`, or `no` to decline.")
    else:
        lines += (_field_line(name, form) for name in form.fields)
        how = "the value" if len(form.fields) == 1 else "a line `name: value` for each field"
        needs_value = any("default" not in form.fields[name] for name in form.required)
        defaults = "" if needs_value else ", `yes` for the defaults"
        lines.append(f"Answer with {how}{defaults}, or `no` to decline.")
    return "\n".join(lines)


def reply_to(form: Form, answer: str) -> Reply:
    """Read a person's answer. Raises ValueError with what is wrong."""
    answer = answer.strip()
    if answer.lower().rstrip(".! ") == "no":
        return DECLINE
    if form.url or not form.fields:
        if not _YES.fullmatch(answer):
            raise ValueError("only `yes` or `no` fits")
        return Reply("accept", None if form.url else {})
    content = {name: one["default"] for name, one in form.fields.items() if "default" in one}
    for name, value in _values_in(form, answer).items():
        if name not in form.fields:
            raise ValueError(f"there is no field {name[:80]!r}")
        content[name] = _value(name, form.fields[name], value)
    if missing := [name for name in form.required if name not in content]:
        raise ValueError(f"a value is needed for {', '.join(missing)}")
    return Reply("accept", content)


def _is_confirmation(form: Form) -> bool:
    """Whether the form has a single field, which is a boolean."""
    return [one.get("type") for one in form.fields.values()] == ["boolean"]


def _values_in(form: Form, answer: str) -> Mapping[str, Any]:
    """Return the values that the answer gives, by field name.

    The answer is a JSON object, lines `name: value`, or just the value if there is only one field.
    A plain `yes` accepts the defaults and gives no values, unless the form is a confirmation.
    """
    if answer.lower().rstrip(".! ") == "yes" and not _is_confirmation(form):
        return {}
    with suppress(ValueError, RecursionError):
        if isinstance(decoded := json.loads(answer), dict):
            return decoded
    lines = [line.partition(":") for line in answer.splitlines() if line.strip()]
    pairs = {name.strip(" -`"): value.strip() for name, _, value in lines}
    if len(form.fields) == 1 and pairs.keys() != form.fields.keys():
        return dict.fromkeys(form.fields, answer)
    return pairs


def _value(name: str, field: Mapping[str, Any], given: Any) -> Any:
    """Convert a given value to the field's type, and check it. Raises ValueError."""
    kind = str(field.get("type"))
    text = given if isinstance(given, str) else json.dumps(given)
    if kind == "array":
        parts = given if isinstance(given, list) else filter(None, map(str.strip, text.split(",")))
        values = [_value(name, _items(field), part) for part in parts]
        _check_range(f"the number of {name}", len(values), field, "minItems", "maxItems")
        return values
    if choices := _choices(field):
        for value, title in choices:
            if text.lower() in (str(value).lower(), title.lower()):
                return value
        raise ValueError(f"{name} is one of {', '.join(str(value) for value, _ in choices)}")
    if kind == "boolean":
        if not _YES.fullmatch(text) and not _NO.fullmatch(text):
            raise ValueError(f"{name} is `yes` or `no`")
        return bool(_YES.fullmatch(text))
    if kind not in _NUMBERS:
        _check_range(f"the length of {name}", len(text), field, "minLength", "maxLength")
        return text
    try:
        if not math.isfinite(number := _NUMBERS[kind](text)):
            raise ValueError
    except ValueError, OverflowError:
        raise ValueError(f"{name} is a{' whole' * (kind == 'integer')} number") from None
    _check_range(name, number, field, "minimum", "maximum")
    return number


def _check_range(what: str, value: float, field: Mapping[str, Any], low: str, high: str) -> None:
    if isinstance(least := field.get(low), int | float) and value < least:
        raise ValueError(f"{what} is at least {least}")
    if isinstance(most := field.get(high), int | float) and value > most:
        raise ValueError(f"{what} is at most {most}")


def _items(field: Mapping[str, Any]) -> Mapping[str, Any]:
    return items if isinstance(items := field.get("items"), dict) else {}


def _choices(field: Mapping[str, Any]) -> list[tuple[Any, str]]:
    """Return the allowed values with their titles, in any of the protocol's three spellings."""
    options = field.get("enum") or field.get("oneOf") or field.get("anyOf")
    if not isinstance(options, list):
        return []
    titled = [each if isinstance(each, dict) else {"const": each} for each in options]
    return [(one["const"], str(one.get("title", one["const"]))) for one in titled if "const" in one]


def _field_line(name: str, form: Form) -> str:
    """Return the line of the question that describes one field."""
    field = form.fields[name]
    choices = _choices(field) or _choices(_items(field))
    named = [title if title == str(value) else f"{value} ({title})" for value, title in choices]
    some = "some" if field.get("type") == "array" else "one"
    facts = [f"{some} of {', '.join(named)}" if choices else str(field.get("type", "string"))]
    if "default" in field:
        facts.append(f"default {json.dumps(field['default'], ensure_ascii=False)}")
    elif name not in form.required:
        facts.append("optional")
    about = field.get("description") or field.get("title")
    return f"- {name} ({'; '.join(facts)})" + (f": {str(about)[:200]}" if about else "")
