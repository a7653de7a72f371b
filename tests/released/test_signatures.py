"""A call that a release accepted is still accepted, apart from a list that may only shrink."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.released.checkout import (
    LAST_RELEASE,
    RELEASE,
    RELEASE_WITH_AGENTS,
    RELEASE_WITH_PEOPLE,
    WITH_CALLS,
    WITH_CLIENTS,
    WITH_HOSTS,
    WITH_INQUIRIES,
    WITH_LANDINGS,
    WITH_MERGES,
    WITH_REFLECTIONS,
    checkout,
    environment,
)
from tests.released.list_signatures import Parameter, parameters, signatures

HERE = Path(__file__).parent


def accepts(released: list[Parameter], current: list[Parameter]) -> bool:
    """Whether each call of the released signature fits the current one."""
    places = {name: (place, kind, default) for place, (name, kind, default) in enumerate(current)}
    takes_any_keyword = any(kind == "VAR_KEYWORD" for _, kind, _ in current)
    for place, (name, kind, default) in enumerate(released):
        if name in places:
            new_place, new_kind, new_default = places[name]
            moved = kind != "KEYWORD_ONLY" and (new_place, new_kind) != (place, kind)
            if not kind.startswith("VAR") and (moved or default > new_default):
                return False
        elif kind.endswith(("OR_KEYWORD", "KEYWORD_ONLY")) and not takes_any_keyword:
            return False
    required = {name for name, kind, default in current if not default and kind[:3] != "VAR"}
    return required <= {name for name, _, _ in released}


@pytest.mark.parametrize(
    ("current", "fits"),
    [
        (lambda a, b=0, d=0, *, c=0, e=0: 0, True),
        (lambda a, b=0, c=0: 0, True),
        (lambda a, b=0, **more: 0, True),
        (lambda a, b=0: 0, False),
        (lambda a, b, *, c=0: 0, False),
        (lambda a, *, b=0, c=0: 0, False),
        (lambda a, d=0, b=0, *, c=0: 0, False),
        (lambda a, b=0, *, c=0, d: 0, False),
        (lambda renamed, b=0, *, c=0: 0, False),
    ],
)
def test_a_signature_that_refuses_a_released_call_is_found(current, fits):
    assert accepts(parameters(lambda a, b=0, *, c=0: 0), parameters(current)) is fits


@pytest.mark.real
@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(
    ("version", "commit"),
    [
        ("0.9", LAST_RELEASE),
        ("0.8", WITH_REFLECTIONS),
        ("0.7", WITH_INQUIRIES),
        ("0.6.1", WITH_HOSTS),
        ("0.6", WITH_CLIENTS),
        ("0.5", WITH_CALLS),
        ("e80f399e", WITH_LANDINGS),
        ("078e6b54", WITH_MERGES),
        ("0.3", RELEASE_WITH_PEOPLE),
        ("0.2", RELEASE_WITH_AGENTS),
        ("0.1", RELEASE),
    ],
)
def test_released_signatures_are_kept(version: str, commit: str, tmp_path: Path):
    names = HERE / f"names-{version}.txt"
    command = [sys.executable, HERE / "list_signatures.py", names]
    printed = subprocess.check_output(command, env=environment(checkout(tmp_path, commit)))
    current = dict(signatures(names))
    changed = {
        name
        for name, released in json.loads(printed).items()
        if re.sub(r"(:\w+)\.\w+", r"\1", name) in current  # test_imports.py checks removed names
        and not (name in current and accepts(released, current[name]))
    }
    known = set((HERE / f"changed-{version}.txt").read_text().split())
    assert sorted(changed - known) == [], "give new arguments a default, and old names an alias"
    assert sorted(known - changed) == [], f"delete these from changed-{version}.txt"
