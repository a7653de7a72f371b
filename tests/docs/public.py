"""The modules that users may import, and their names."""

import ast
import inspect
from importlib import import_module

MODULES = """
    actors.admin actors.delivery actors.machines.handoff actors.machines.lease_renewal
    actors.machines.placement actors.machines.signals actors.machines.timing actors.ports
    actors.runtime actors.system crewlet crewlet.adapters crewlet.broker crewlet.broker.logs
    crewlet.broker.memory crewlet.broker.port crewlet.company crewlet.coordination
    crewlet.demo.handler crewlet.errors crewlet.events crewlet.handlers crewlet.inbound.lookup
    crewlet.logs crewlet.node.garbage crewlet.queue crewlet.sources crewlet.testing
    crewlet.testing.conformance crewlet.testing.simulation crewlet.testing.steps
    crewlet.testing.strategies crewlet.topics crewlet.turn crewlet.web
"""
# None stands for all names of the module.
PUBLIC = dict.fromkeys(MODULES.split()) | {
    "actors.fleet.lease": ["Fence", "Fenced", "Lease", "LeaseConflict"],
    "crewlet.testing.simulated.campaign": ["play"],
}

# What python.md describes: the names that the guides use, and what their calls return or raise.
# An empty text stands for all names of the module.
LISTED = {
    "crewlet": "",
    "crewlet.adapters": "",
    "crewlet.company": "NodeIdentity load_node_settings parse_company",
    "crewlet.errors": """
        AskRefused BrokerRefused BudgetExhausted ConfigError CrewletError NodeRefused
        PublishUnknown StorageFull StoreUnavailable TaskFailed TaskTimeout""",
    "crewlet.turn": """
        Conversation Image ItemCost Note Parked Phase SeatView Tool ToolResult UnitView Workspace
        workspace_for""",
    "crewlet.handlers": "wrap",
    "crewlet.inbound.lookup": "Found",
    "crewlet.logs": "configure",
    "crewlet.node.garbage": "collected_seldom",
    "crewlet.events": "Event",
    "crewlet.queue": "EventQueue",
    "crewlet.broker.memory": "MemoryBroker",
    "crewlet.sources": "delivery_key event_names parse readable verify",
    "crewlet.testing": "ScriptedModel Step company simulate simulate_company turn",
    "crewlet.testing.simulation": "Answer Invariant Promise Record play",
    "actors.machines.placement": "Board GiveUp Moves Strategy fair_shares may_work",
}


def defined(source):
    """Yield the names that a module's source defines at its top level."""
    for node in ast.parse(source).body:
        if isinstance(node, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
            yield node.name
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
                yield from (one.id for one in ast.walk(target) if isinstance(one, ast.Name))


def public_names(name):
    module = import_module(name)
    listed = PUBLIC[name] or getattr(module, "__all__", None)
    return listed or [one for one in defined(inspect.getsource(module)) if one[0] != "_"]
