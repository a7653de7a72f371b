"""Writes a user's values as JSON and reads them back: a step's value, a task's text, its answer.

A typed value comes back equal, or it is refused: `as_json` decodes what it has encoded, and
compares the two. JSON would otherwise lose a field with an alias, a secret or a NaN without any
error. No message here quotes a value, because it may hold a secret.
"""

import copy
import dataclasses
import reprlib
import types
import typing
from collections import abc
from collections.abc import Iterator
from datetime import UTC, datetime
from functools import partial
from math import isfinite
from typing import Any, Final

import msgspec

OWN_TYPES: Final = object()
"""The `shape` of a value whose reader is unknown: each typed part must fit its own class."""

_WITHOUT_VALUE: Final = ("Expected `", "Object missing required field")
"""The starts of those decoding errors that quote no part of the value."""

_DUMP_OPTIONS: Final[tuple[dict[str, bool], ...]] = (
    {},
    {"by_alias": True},
    {"round_trip": True},
    {"by_alias": True, "round_trip": True},
    {"by_alias": False, "round_trip": True},
)
"""The ways to dump a pydantic model. Which one it reads back depends on its fields and settings."""

_COLLECTIONS: Final = (list, tuple, set, frozenset)


class NotJson(ValueError):
    """JSON cannot hold the value. The text is a noun phrase, as in "it returned {error}"."""


class Changed(NotJson):
    """The value has a type that JSON can hold, but another value would come back."""


def as_json(value: object, shape: Any = OWN_TYPES) -> bytes:
    """Encode data, also dataclasses, msgspec structs and pydantic models. Raises NotJson.

    `shape` is what `from_json` will get. If the value has that type, it comes back equal.
    """
    try:
        if shape is None:
            data = msgspec.json.encode(value, enc_hook=_plain_dump)
        else:
            data = _encode(value, by_name=shape is not OWN_TYPES)
        loss = _loss(value, data, shape)
    except Exception as error:  # encoding runs the value's own code
        problem = NotJson(f"a value that is not JSON ({_name(value)})")
        if isinstance(error, UnicodeEncodeError):
            problem = Changed("a value with a lone surrogate, which is not UTF-8")
    else:
        if not loss:
            return data
        cause = f"a value that would not come back equal from JSON: {loss}"
        untyped = "" if shape in (None, OWN_TYPES) else ", without `type=`"
        problem = Changed(f"{cause} (use plain data instead, such as a dict{untyped})")
    raise problem  # outside `except`, so that the first error, which may quote the value, is gone


def from_json(data: bytes, shape: Any = None) -> Any:
    """Decode JSON into `shape`, or into plain data. Raises TypeError: "does not fit ..."."""
    if shape is None:
        return msgspec.json.decode(data)
    try:
        return _decode(data, shape, by_name=True)
    except (ValueError, TypeError) as error:
        detail = _detail(error)
    raise TypeError(f"does not fit {getattr(shape, '__name__', shape)}{detail}")


def with_sorted_sets(value: object) -> object:
    """Return a copy whose sets list their members in a fixed order, or `value` if it has none.

    The order of a set of texts differs between processes, and so would its JSON.
    """
    sets = {
        id(part): (_SortedSet if isinstance(part, set) else _SortedFrozenSet)(
            map(with_sorted_sets, part)
        )
        for _, part in _parts(value, "")
        if isinstance(part, set | frozenset)
    }
    return copy.deepcopy(value, memo=sets) if sets else value


class _SortedSet(set[object]):
    def __iter__(self) -> Iterator[object]:
        return iter(sorted(super().__iter__(), key=repr))


class _SortedFrozenSet(frozenset[object]):
    def __iter__(self) -> Iterator[object]:
        return iter(sorted(super().__iter__(), key=repr))

    def __repr__(self) -> str:  # a set around this one is sorted by it
        return repr([*self])


def check_shape(shape: Any) -> None:
    """Raise TypeError if no JSON can be decoded into `shape`."""
    if shape is not None and (why := _why_unreadable(shape)):
        raise TypeError(f"JSON cannot be decoded into type={reprlib.repr(shape)}: {why}")


def _why_unreadable(shape: Any) -> str:
    try:
        msgspec.json.Decoder(shape)
    except NameError as error:
        return f"an annotation needs a name at run time ({error})"
    except TypeError as error:
        return str(error)
    return ""


def _encode(value: object, *, by_name: bool) -> bytes:
    return msgspec.json.encode(value, enc_hook=partial(_readable_dump, by_name=by_name))


def _decode(data: bytes, shape: Any, *, by_name: bool) -> Any:
    """With `by_name`, a pydantic model reads a field by its name as well as by its alias."""

    def pydantic_model(model: Any, fields: object) -> object:
        if not hasattr(model, "model_validate_json"):
            raise NotImplementedError
        options = {"by_name": True} if by_name else {}
        return model.model_validate_json(msgspec.json.encode(fields), **options)

    return msgspec.json.decode(data, type=shape, dec_hook=pydantic_model)


def _detail(error: Exception) -> str:
    if str(error).startswith(_WITHOUT_VALUE):
        return f" ({error})"
    if callable(errors := getattr(error.__cause__, "errors", None)):  # pydantic's ValidationError
        missing = [one["loc"][-1] for one in errors() if one["type"] == "missing"]
        return f" (it lacks `{missing[0]}`)" if missing else ""
    return ""


def _plain_dump(model: Any) -> object:
    if not hasattr(model, "model_dump"):
        raise NotImplementedError
    return model.model_dump(mode="json")


def _readable_dump(model: Any, *, by_name: bool) -> object:
    """Dump a pydantic model in a way that it reads back, if there is one."""
    plain = _plain_dump(model)
    if not _is_model(model):
        return plain
    best, most_read_bytes = plain, -1
    dumps = (model.model_dump(mode="json", **options) for options in _DUMP_OPTIONS[1:])
    for data, dump in {msgspec.json.encode(one): one for one in (plain, *dumps)}.items():
        try:
            back = _decode(data, type(model), by_name=by_name)
        except ValueError, TypeError:
            continue
        # A key that is ignored does no harm while its field has the default. Prefer the dump of
        # which most is read, or the keys of one class would vary with its values.
        read_bytes = len(msgspec.json.encode(back.model_dump(mode="json", exclude_unset=True)))
        if read_bytes > most_read_bytes and not _difference(model, back, ""):
            best, most_read_bytes = dump, read_bytes
    return best


def _loss(value: object, data: bytes, shape: Any) -> str:
    """Say which part of `value` would not come back from `data`, or return ''.

    A secret is always a loss. Beyond that, it depends on `shape`:

    - OWN_TYPES: each dataclass, struct or model in the value is decoded into its own class.
    - None, or a type that the value does not have: the reader expects other data, so none is lost.
    - The value's type: all of `data` is decoded into it.
    """
    if isinstance(value, str) and shape in (None, OWN_TYPES):
        return ""
    for path, part in _parts(value, _name(value)):
        if hasattr(part, "get_secret_value"):
            return f"`{path}` is a secret, which JSON would hold as asterisks"
    if shape is OWN_TYPES:
        return next(filter(None, map(_loss_in_own_type, _typed_parts(value))), "")
    if shape is None or not _has_type(value, shape):
        return ""
    try:
        return _difference(value, _decode(data, shape, by_name=True), _name(value))
    except (ValueError, TypeError) as error:
        return _not_finite(value) or f"`{_name(value)}` does not read its JSON{_detail(error)}"


def _loss_in_own_type(value: object) -> str:
    if _why_unreadable(type(value)):
        return _not_finite(value)
    try:
        back = _decode(_encode(value, by_name=False), type(value), by_name=False)
    except (ValueError, TypeError) as error:
        # Nothing checks a dataclass against its annotations, so `count: int = None` is common.
        refused = f"`{_name(value)}` does not read its JSON{_detail(error)}"
        return _not_finite(value) or (refused if _is_model(value) else "")
    return _difference(value, back, _name(value))


def _not_finite(value: object) -> str:
    for path, part in _parts(value, _name(value)):
        if isinstance(part, float) and not isfinite(part):
            return f"`{path}` is NaN or infinite"
    return ""


def _difference(sent: Any, back: Any, path: str) -> str:
    """Name the first part of `sent` that `back` lacks. Classes need no `__eq__` of their own."""
    pairs: abc.Iterable[tuple[object, object, str]]
    if (fields := _fields(sent)) is not None and type(back) is type(sent):
        other = _fields(back) or {}
        pairs = ((one, other.get(name), f"{path}.{name}") for name, one in fields.items())
    elif isinstance(sent, dict) and isinstance(back, dict):
        if sent.keys() != back.keys():
            return f"`{path}` would have other keys"
        pairs = ((one, back[key], f"{path}[...]") for key, one in sent.items())
    elif _are_same_sequence_type(sent, back) and len(sent) == len(back):
        pairs = ((one, back[index], f"{path}[{index}]") for index, one in enumerate(sent))
    elif _is_equal(sent, back):
        return ""
    elif type(sent) is type(back):
        return f"`{path}` would have another value"
    elif isinstance(sent, float) and not isfinite(sent):
        return f"`{path}` is NaN or infinite"
    else:
        return f"`{path}` would change from {_name(sent)} to {_name(back)}"
    return next(filter(None, (_difference(*pair) for pair in pairs)), "")


def _are_same_sequence_type(sent: object, back: object) -> bool:
    return any(isinstance(sent, kind) and isinstance(back, kind) for kind in (list, tuple))


def _is_equal(sent: object, back: object) -> bool:
    if isinstance(sent, datetime) and isinstance(back, datetime) and sent.tzinfo and back.tzinfo:
        # In the hour that a zone repeats, `==` is false for each time of another zone.
        return sent.astimezone(UTC) == back.astimezone(UTC)
    return bool(sent == back or (sent != sent and back != back))  # the second is NaN


def _has_type(value: object, shape: Any) -> bool:
    """Whether `value` is a `shape` already. If not, as for a dict, decoding converts it."""
    origin, arguments = typing.get_origin(shape), typing.get_args(shape)
    if shape is Any or isinstance(shape, typing.TypeVar):  # noqa: TID251
        return True
    if isinstance(origin or shape, typing.TypeAliasType):
        return _has_type(value, (origin or shape).__value__)
    if isinstance(shape, typing.NewType):
        return _has_type(value, shape.__supertype__)
    if origin is typing.Annotated:
        return _has_type(value, arguments[0])
    if origin is types.UnionType:
        return any(_has_type(value, one) for one in arguments)
    kind = origin or shape
    if not isinstance(kind, type) or typing.is_typeddict(kind) or not isinstance(value, kind):
        return False
    if not arguments or _fields(value) is not None:
        return True
    if isinstance(value, abc.Mapping):
        keys, values = arguments[0], arguments[-1]
        return all(_has_type(key, keys) and _has_type(one, values) for key, one in value.items())
    if kind is tuple and isinstance(value, tuple) and arguments[-1] is not ...:
        is_as_long = len(value) == len(arguments)
        return is_as_long and all(map(_has_type, value, arguments, strict=True))
    return isinstance(value, _COLLECTIONS) and all(_has_type(one, arguments[0]) for one in value)


def _typed_parts(value: object) -> Iterator[object]:
    """Yield the outermost parts whose class says how they are read. A generic class does not."""
    is_generic = not _is_model(value) and bool(getattr(type(value), "__parameters__", None))
    if _fields(value) is not None and not is_generic:
        yield value
    else:
        for _, child in _children(value):
            yield from _typed_parts(child)


def _parts(value: object, path: str) -> Iterator[tuple[str, object]]:
    yield path, value
    for step, child in _children(value):
        if not isinstance(child, str | int | None):  # most of a large value
            yield from _parts(child, path + step)


def _children(value: object) -> Iterator[tuple[str, object]]:
    if isinstance(value, dict):
        yield from (("[...]", one) for one in value.values())
    elif isinstance(value, _COLLECTIONS):
        yield from (("[...]", one) for one in value)
    elif fields := _fields(value):
        yield from ((f".{name}", one) for name, one in fields.items())


def _fields(value: Any) -> dict[str, object] | None:
    """Return the fields of a dataclass, a struct or a pydantic model, and None for other values."""
    if isinstance(value, msgspec.Struct):
        return msgspec.structs.asdict(value)
    if hasattr(type(value), "__dataclass_fields__"):
        compared = (one.name for one in dataclasses.fields(value) if one.compare)
        return {name: getattr(value, name, None) for name in compared}
    if _is_model(value):
        declared = {name: getattr(value, name, None) for name in type(value).model_fields}
        return declared | {"model_extra": value.model_extra} | (value.__pydantic_private__ or {})
    return None


def _is_model(value: object) -> bool:
    return hasattr(type(value), "__pydantic_fields_set__")


def _name(value: object) -> str:
    return type(value).__name__[:100]
