"""Defines a mutant: the bug that it imitates, the promises it breaks, the tests that catch it.

The product has no switches for mutants. A mutant is a function that patches the product for one
test run, and fails if its target is missing.
"""

import functools
import inspect
import traceback
from annotationlib import Format
from collections.abc import Callable, MutableMapping, Sequence
from pathlib import Path
from typing import Any, Final

from msgspec import Struct

VARIABLE: Final = "CREWLET_MUTANT"

HERE: Final = Path(__file__).parent


class Stale(Exception):
    """The mutant's target is missing, has another shape, or already equals the patch."""


class Patches:
    """Patches the product, and records exceptions that a patch itself raises.

    A test that fails by such an exception has not caught the mutant.
    """

    def __init__(self) -> None:
        self.number = 0
        self.broken: list[str] = []
        self._undo: list[Callable[[], None]] = []

    def set(self, owner: Any, name: str, value: Any) -> None:
        """Replace an attribute of a class or module."""
        # Ignore inherited attributes, so that a method that moved to a base class is noticed.
        there = vars(owner) if inspect.isclass(owner) or inspect.ismodule(owner) else {}
        place = f"{getattr(owner, '__name__', owner)}.{name}"
        if name not in there:
            raise Stale(f"{place} does not exist")
        old = there[name]
        setattr(owner, name, self._checked(place, old, value))
        self._undo.append(lambda: setattr(owner, name, old))

    def handler(self, actor: Any, name: str, value: Any) -> None:
        """Replace an actor's message handler, also in its own and its subclasses' tables."""
        old = vars(actor).get(name)
        self.set(actor, name, value)
        for cls in (actor, *actor.__subclasses__()):
            for message in [kind for kind, method in cls.handlers.items() if method is old]:
                self.item(cls.handlers, message, value)

    def item(self, table: MutableMapping[Any, Any], key: Any, value: Any) -> None:
        """Replace an entry of a mapping."""
        place = f"the table's {key!r}"
        if key not in table:
            raise Stale(f"{place} does not exist")
        old = table[key]
        table[key] = self._checked(place, old, value)
        self._undo.append(lambda: table.__setitem__(key, old))

    def undo(self) -> None:
        while self._undo:
            self._undo.pop()()

    def _checked(self, place: str, old: Any, value: Any) -> Any:
        if type(old) is not type(value):
            raise Stale(f"{place} is a {type(old).__name__}, but the patch has another type")
        if callable(old) and _shape(old) != _shape(value):
            raise Stale(f"{place} takes other arguments now: {_shape(old)}")
        if old is value or (not callable(old) and old == value):
            raise Stale(f"{place} already has this value")
        self.number += 1
        return self._watched(value) if inspect.isfunction(value) else value

    def _watched(self, function: Callable[..., Any]) -> Callable[..., Any]:
        if inspect.iscoroutinefunction(function):

            @functools.wraps(function)
            async def waiting(*given: Any, **named: Any) -> Any:
                try:
                    return await function(*given, **named)
                except Exception as error:
                    self._note(error)
                    raise

            return waiting

        @functools.wraps(function)
        def calling(*given: Any, **named: Any) -> Any:
            try:
                return function(*given, **named)
            except Exception as error:
                self._note(error)
                raise

        return calling

    def _note(self, error: Exception) -> None:
        frames = traceback.extract_tb(error.__traceback__)
        if frames and HERE in Path(frames[-1].filename).parents:
            self.broken.append(f"{frames[-1].name}: {type(error).__name__}: {error}")


Plant = Callable[[Patches], None]


class Mutant(Struct, frozen=True):
    """A deliberate bug.

    `lines` are the lines of the contract that it breaks, and `cases` the tests that must each
    fail. `tier` is the part of the product that it patches, and `note` holds measurements.
    """

    name: str
    tier: str
    lines: tuple[int, ...]
    cases: tuple[str, ...]
    imitates: str
    plant: Plant
    note: str = ""

    def apply(self) -> Patches:
        """Apply the patches. If a target does not fit, undo them all and raise Stale."""
        patches = Patches()
        try:
            self.plant(patches)
            if not patches.number:
                raise Stale(f"{self.name} replaces nothing")
        except BaseException:
            patches.undo()
            raise
        return patches


class Tier:
    """The mutants of one part of the product, in the order of their definition."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.mutants: list[Mutant] = []

    def fault(self, *cases: str, lines: Sequence[int], note: str = "") -> Callable[[Plant], Plant]:
        """Register a function as a mutant. Its docstring says which bug it imitates."""

        def add(plant: Plant) -> Plant:
            name = plant.__name__.replace("_", "-")
            imitates = " ".join(inspect.getdoc(plant).split()) if plant.__doc__ else ""
            mutant = Mutant(name, self.name, tuple(lines), cases, imitates, plant, note)
            self.mutants.append(mutant)
            return plant

        return add


def _shape(function: Any) -> tuple[int, tuple[str, ...]]:
    """Return the number of positional parameters and the names of the keyword-only ones."""
    try:
        parameters = inspect.signature(
            function, annotation_format=Format.STRING
        ).parameters.values()
    except TypeError, ValueError:
        return 0, ()
    named = tuple(sorted(one.name for one in parameters if one.kind is one.KEYWORD_ONLY))
    return len(parameters) - len(named), named
