"""Builds the parts of the skills feature that need the pages, which are slow to import."""

from crewlet.features.knowledge.skills.drafts import Drafts
from crewlet.features.knowledge.skills.editor import Editor
from crewlet.features.knowledge.skills.in_turn import TurnSkills
from crewlet.features.knowledge.skills.listing import SkillReader
from crewlet.features.knowledge.skills.shelf import Library
from crewlet.features.knowledge.skills.tool_rules import ToolRules
from crewlet.framework.feature import Host


class Service:
    def __init__(self, host: Host, rules: ToolRules) -> None:
        library = Library(host)
        self.host = host
        self.listing = SkillReader(host, library)
        self.editor = Editor(host, library)
        self.drafts = Drafts(host, library, self.editor)
        self.in_turn = TurnSkills(host, library, rules)
