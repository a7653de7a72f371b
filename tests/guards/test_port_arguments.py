"""A call that names its arguments as a public port does works on each broker.

mypy accepts an implementation that has other names.
"""

from annotationlib import Format
from inspect import isfunction, signature

import pytest

from crewlet.broker.coordination.monotonic import MonotonicStore
from crewlet.broker.coordination.plain_archive import PlainArchive
from crewlet.broker.coordination.store import Store
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.state_logs.service import JetStreamLogs
from crewlet.broker.jetstream.store import JetStreamStore
from crewlet.broker.logs import StateLogs
from crewlet.broker.memory.client import MemoryClient
from crewlet.broker.memory.state_logs import MemoryStateLogs
from crewlet.broker.memory.store import MemoryStore
from crewlet.broker.port import CompanyBroker

PORTS = {
    JetStreamStore: Store,
    MemoryStore: Store,
    MonotonicStore: Store,
    PlainArchive: Store,
    JetStreamLogs: StateLogs,
    MemoryStateLogs: StateLogs,
    JetStreamBroker: CompanyBroker,
    MemoryClient: CompanyBroker,
}


def arguments(cls, methods):
    return {
        name: list(signature(getattr(cls, name), annotation_format=Format.STRING).parameters)
        for name in methods
    }


@pytest.mark.parametrize(("implementation", "port"), PORTS.items())
def test_an_implementation_names_its_arguments_as_its_port_does(implementation, port):
    methods = [name for name in dir(port) if name[0] != "_" and isfunction(getattr(port, name))]
    assert methods and arguments(implementation, methods) == arguments(port, methods)
