"""The company of `tests.features.knowledge.learning.school` with a space of skills."""

from tests.features.knowledge.learning.school import REFLECTING, REVIEWED

SKILLED = REVIEWED + "skill_space: skills\n"
DRAFTING = REFLECTING + "skill_space: skills\n"


def skill(name, body="Do it well.", about="A procedure.", **metadata):
    lines = [f"  crewlet-{key}: {value!r}" for key, value in metadata.items()]
    head = ["---", f"name: {name}", f"description: {about}", *["metadata:"] * bool(lines), *lines]
    return "\n".join([*head, "---", body, ""])


async def shelve(school, name, *args, **more):
    return await school.ask("skill.put", name=name, text=skill(name, *args, **more))


def results(school):
    """The results of tools in the model's latest request."""
    return [one["text"] for one in school.main.seen[-1].messages if one["role"] == "tool"]


async def made(school):
    """The tools that were called, by the phases' record."""
    phases = await school.bodies("agent_phase_completed")
    return [call["name"] for phase in phases for call in phase["tool_calls"]]
