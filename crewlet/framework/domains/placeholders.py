"""Removes placeholders from a tool's arguments. No I/O.

A model or an MCP client may fill the arguments that it does not use with empty values. So an empty
value means "not given", and erasing a field needs the argument `clear`.
"""

from collections.abc import Collection, Mapping
from typing import Any, Final

from crewlet.storage.statelog.refusals import BadParams

CLEAR: Final = "clear"

EXACT: Final = "exact_values"
"""The argument that marks a call by a handler's Python code. Its empty values are kept as given."""

_NULL_WORDS: Final = ("null", "undefined")
"""Texts that a model's gateway may send for a missing value.

Only a write drops them, because a search may look for these very words.
"""


def without_placeholders(
    arguments: Mapping[str, Any], required: Collection[str], *, writes: bool
) -> dict[str, Any]:
    """Return the arguments without the empty ones. Those in `required` stay as they are."""
    null_words = _NULL_WORDS if writes else ()
    found = {name: _without_empty_members(value, null_words) for name, value in arguments.items()}
    kept = {name: value for name, value in found.items() if not _is_empty(value, null_words)}
    return kept | {name: arguments[name] for name in required if name in arguments}


def _without_empty_members(value: Any, null_words: Collection[str], *, nested: bool = False) -> Any:
    """Return the value without its empty members.

    Objects in a list stay as they are, because an edit with an empty `new` deletes text.
    """
    if isinstance(value, list):
        return [one for one in value if not _is_empty(one, ())]
    # `{"set": []}` is no placeholder: it empties a list.
    if not isinstance(value, dict) or nested or value == {"set": []}:
        return value
    inner = {
        name: _without_empty_members(one, null_words, nested=True) for name, one in value.items()
    }
    return {name: one for name, one in inner.items() if not _is_empty(one, null_words)}


def _is_empty(value: Any, null_words: Collection[str]) -> bool:
    return value.strip() in ("", *null_words) if isinstance(value, str) else value in (None, [], {})


def with_cleared(arguments: Mapping[str, Any], clears: Mapping[str, Any]) -> dict[str, Any]:
    """Replace the argument `clear`, a list of fields, by those fields with their empty values.

    `clears` has the empty value of each field that the tool can erase. Raises BadParams.
    """
    result = dict(arguments)
    names = result.pop(CLEAR, None) or [] if clears else []
    for name in names if isinstance(names, list) else [names]:
        if not isinstance(name, str) or name not in clears:
            raise BadParams(f"`clear` takes a list of: {', '.join(clears)}")
        if name in arguments:
            raise BadParams(f"{name} is both given and in `clear`")
        result[name] = clears[name]
    return result
