"""The releases whose data is migrated. Every test of the migration runs against each line."""

from typing import NamedTuple

import pytest

from tests.released.checkout import (
    RELEASE,
    RELEASE_WITH_PEOPLE,
    WITH_ALL_NAMES,
    WITH_CALLS,
    WITH_CLIENTS,
    WITH_HOSTS,
    WITH_INQUIRIES,
    WITH_LANDINGS,
    WITH_MERGES,
    WITH_REFLECTIONS,
    WITH_TASKS,
)


class StorageFormat(NamedTuple):
    number: int
    commit: str
    protocol: int

    def __str__(self):
        return f"format-{self.number}-{self.commit}"


FORMATS = [
    StorageFormat(number=1, commit=RELEASE, protocol=1),
    StorageFormat(number=2, commit="b71f84c", protocol=2),
    StorageFormat(number=3, commit=RELEASE_WITH_PEOPLE, protocol=3),
    StorageFormat(number=3, commit=WITH_MERGES, protocol=3),
    StorageFormat(number=3, commit=WITH_LANDINGS, protocol=3),
    StorageFormat(number=3, commit=WITH_CALLS, protocol=3),
    StorageFormat(number=3, commit=WITH_CLIENTS, protocol=3),
    StorageFormat(number=3, commit=WITH_HOSTS, protocol=3),
    StorageFormat(number=3, commit=WITH_INQUIRIES, protocol=3),
    StorageFormat(number=3, commit=WITH_REFLECTIONS, protocol=3),
    StorageFormat(number=3, commit=WITH_TASKS, protocol=3),
    StorageFormat(number=3, commit=WITH_ALL_NAMES, protocol=3),
]


def cases(formats):
    """The gate's long tests have the releases of format 3 before the last one."""
    long = [one for one in formats if one.number == 3 and one.commit != WITH_ALL_NAMES]
    return [
        pytest.param(one, id=str(one), marks=[pytest.mark.long] * (one in long)) for one in formats
    ]
