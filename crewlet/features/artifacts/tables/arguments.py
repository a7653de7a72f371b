"""The arguments of the reads and writes of stores.

`DataWrite` and `OfStore` are also the bodies of the log's records, which every later version must
read."""

from typing import Annotated, Any, Final

from msgspec import Meta, Struct, field

from crewlet.features.artifacts.tables.columns import MAX_OPS, Cell, Columns

type Name = Annotated[str, Meta(max_length=200)]
type Condition = Annotated[str, Meta(max_length=1000)]
type Where = Annotated[tuple[Condition, ...], Meta(max_length=20)]

WRITE: Final = "write"
DROP: Final = "drop"


class Arguments(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """Unknown fields are refused, so that a misspelt one is not ignored."""


class OfStore(Arguments, frozen=True, kw_only=True):
    store: Name


class Claim(Arguments, frozen=True, kw_only=True):
    where: Where = ()
    limit: Annotated[int, Meta(ge=1, le=100)] = 1
    for_s: Annotated[int, Meta(ge=1, le=7 * 86_400)] = 1800


class DataOp(Arguments, frozen=True, kw_only=True):
    """One of `set` with `values`, `add` with `column` and `by`, `append`, `delete`, `claim` and
    `release`. All but `append` and `claim` take a row's id."""

    set: Name | int | None = None
    values: dict[str, Cell] | None = None
    add: Name | int | None = None
    column: Name | None = None
    by: int | None = None
    append: dict[str, Cell] | None = None
    delete: Name | int | None = None
    claim: Claim | None = None
    release: Name | int | None = None

    def action(self) -> tuple[str, Any]:
        """Return the name of the one action that is set, such as `delete`, and its argument.

        A model may fill the fields that it does not use with empty values, so those are ignored. An
        empty `append` or `claim` counts only if no other action is set. Raises ValueError unless
        exactly one action remains.
        """
        given = {name: getattr(self, name) for name in _ACTIONS}
        empties: list[tuple[object, ...]] = [(None, "", {}, Claim()), (None, "")]
        for empty in empties:
            if found := [(name, value) for name, value in given.items() if value not in empty]:
                break
        if len(found) != 1:
            raise ValueError(f"each of `ops` has exactly one of: {', '.join(_ACTIONS)}")
        return found[0]


_ACTIONS: Final = ("set", "add", "append", "delete", "claim", "release")


class DataWrite(OfStore, frozen=True, kw_only=True):
    """`columns` creates the store, or adds columns. All of `ops` take effect, or none.

    With `if_match`, the store must be at that version; 0 means that it does not exist."""

    ops: Annotated[tuple[DataOp, ...], Meta(max_length=MAX_OPS)] = ()
    columns: Columns = field(default_factory=dict)
    if_match: int | None = None


class Selection(OfStore, frozen=True, kw_only=True):
    """`order` is a column, with `-` before it for the largest first. `after` is a `next`."""

    order: Name = ""
    limit: Annotated[int, Meta(ge=1, le=10_000)] = 100
    after: Annotated[str, Meta(max_length=2000)] = ""
    count_by: Name = ""


class DataQuery(Selection, frozen=True, kw_only=True):
    """`where` has conditions such as `score>=3`; line breaks and semicolons separate them."""

    where: Where | Annotated[str, Meta(max_length=4000)] = ()


class Select(Selection, frozen=True, kw_only=True):
    """`now_us` decides which claims are shown. A page has at least one row."""

    where: tuple[str, ...] = ()
    max_bytes: int = 4 * 2**20
    now_us: int = 0
