"""Work that a node does not do for a client's call."""

import subprocess
import sys

import psutil
import pytest
from msgspec import Raw, structs

from actors.admin import Refused
from crewlet.company import Company, parse_company
from crewlet.node.verbs import dispatcher
from crewlet.node.verbs.callers import has_insiders_tools, refuse_sandboxed
from tests.node.operated import ANN, COMPANY, on_nodes


@pytest.mark.real
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has PID namespaces")
def test_the_ancestors_of_an_ordinary_caller_are_not_read(monkeypatch):
    read = []
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as caller, monkeypatch.context() as patch:
        patch.setattr(psutil, "Process", read.append)
        refuse_sandboxed(caller.pid)
    assert read == []


def test_the_process_of_a_kept_connection_is_examined_once(monkeypatch):
    examined = []

    def started_by_turn(pid, turn_running):
        examined.append(pid)
        return pid == 2

    monkeypatch.setattr(dispatcher, "started_by_turn", started_by_turn)
    monkeypatch.setattr(dispatcher, "refuse_sandboxed", lambda pid: None)

    async def test(one):
        def start(pid, connection):
            caller = structs.replace(ANN, pid=pid, connection=connection)
            return one.dispatcher.verbs()["task.stream"].start(
                Raw(b'{"handle":"","id":""}'), caller
            )

        for _ in range(2):
            start(pid=1, connection=7)
            start(pid=3, connection=0)
            with pytest.raises(Refused, match="is for people"):
                start(pid=2, connection=8)
        assert examined == [1, 3, 2, 3]

    on_nodes(test)


def test_the_seats_are_searched_for_insiders_tools_once_a_revision(monkeypatch):
    first, second = parse_company(COMPANY), parse_company(COMPANY)
    searched = []
    monkeypatch.setattr(Company, "agents", lambda self: searched.append(self) or ())
    for company in (first, first, second, second):
        has_insiders_tools(company)
    assert len(searched) == 2
