"""The bodies of the engine's events. On the wire, their fields sit beside the envelope's.

To add an event type, add a class with `@event_type` to one of these files.
"""

# ruff: noqa: F403
from crewlet.events.bodies.a2a import *
from crewlet.events.bodies.learning import *
from crewlet.events.bodies.lifecycle import *
from crewlet.events.bodies.notifications import *
from crewlet.events.bodies.phases import *
from crewlet.events.bodies.runs import *
from crewlet.events.bodies.tasks import *
from crewlet.events.bodies.turns import *
