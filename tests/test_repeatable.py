"""The quick suite draws the same examples in every run, and its workers share no port."""

import re
import sys
import types
from pathlib import Path

from hypothesis import given
from hypothesis import strategies as st

from tests.broker import ports


def test_examples_do_not_depend_on_the_imported_modules(tmp_path, monkeypatch):
    def examples():
        drawn = []

        @given(st.text(), st.integers())
        def draw(text, number):
            drawn.append((text, number))

        draw()
        return drawn

    before = examples()
    source = tmp_path / "late.py"
    source.write_text(repr([(f"word {number}", 7000 + number) for number in range(300)]))
    module = types.ModuleType("late")
    module.__file__ = str(source)
    monkeypatch.setitem(sys.modules, "late", module)
    assert examples() == before


def test_no_property_has_a_deadline():
    timed = re.compile(r"settings\([^)]*\bdeadline=(?!None)")
    files = Path(__file__).parent.rglob("*.py")
    assert [file.name for file in files if timed.search(file.read_text())] == []


def test_a_reserved_port_is_not_handed_out_again(monkeypatch):
    taken = ports.free_ports(2)
    monkeypatch.setattr(ports, "_candidates", iter([*taken, *ports.PORTS]))
    assert not set(taken) & set(ports.free_ports(2))
