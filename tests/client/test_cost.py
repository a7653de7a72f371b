"""Work that a node does not do for a client's call."""

import subprocess
import sys

import psutil
import pytest

from crewlet.node.verbs.callers import refuse_sandboxed


@pytest.mark.real
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has PID namespaces")
def test_the_ancestors_of_an_ordinary_caller_are_not_read(monkeypatch):
    read = []
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as caller, monkeypatch.context() as patch:
        patch.setattr(psutil, "Process", read.append)
        refuse_sandboxed(caller.pid)
    assert read == []
