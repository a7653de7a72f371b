"""Checks that there are no import cycles, at run time or for type checkers."""

from graphlib import CycleError, TopologicalSorter

import grimp
import pytest


@pytest.mark.quick
@pytest.mark.parametrize("with_types", [False, True], ids=["run time", "type checkers"])
def test_there_are_no_import_cycles(with_types: bool) -> None:
    # grimp's cache returns outdated imports if two kinds of graph share it.
    graph = grimp.build_graph(
        "actors", "crewlet", exclude_type_checking_imports=not with_types, cache_dir=None
    )
    needs = {one: graph.find_modules_directly_imported_by(one) for one in graph.modules}
    assert "actors.consumer.reclaimer" in needs["actors.consumer.gateway"]
    try:
        TopologicalSorter(needs).prepare()
    except CycleError as error:
        raise AssertionError(" -> ".join(error.args[1])) from None
