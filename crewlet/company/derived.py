"""Caches a value that is computed from the company file, until the next revision.

Otherwise each call or turn would walk all seats.
"""

from collections.abc import Callable
from functools import wraps
from typing import cast

from crewlet.company.model import Company


def once_per_revision[T](derive: Callable[[Company], T]) -> Callable[[Company], T]:
    """Keep the result on the company, as `cached_property` does. A revision is a new company."""
    name = f"{derive.__module__}.{derive.__qualname__}"

    @wraps(derive)
    def kept(company: Company) -> T:
        known = vars(company)
        if name not in known:
            known[name] = derive(company)
        return cast(T, known[name])

    return kept
