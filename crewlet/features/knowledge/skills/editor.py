"""Writes skills. Only people write to their space, and each of its top pages is a valid skill."""

from typing import Final, Literal

from actors.admin import Refused
from crewlet.company import Company
from crewlet.company.problems import nearest
from crewlet.events.bodies import SkillPromoted
from crewlet.features.knowledge.learning.events import publish
from crewlet.features.knowledge.pages import operations
from crewlet.features.knowledge.pages.arguments import ChangePage, CreatePage
from crewlet.features.knowledge.pages.hooks import PageHooks, is_person
from crewlet.features.knowledge.pages.results import PagePreview
from crewlet.features.knowledge.skills import skill_file
from crewlet.features.knowledge.skills.folder import SKILL_MD, is_reference
from crewlet.features.knowledge.skills.shelf import Library, checked, refusals
from crewlet.features.knowledge.skills.skill_file import SEATS, BadSkill, SkillFile
from crewlet.framework.domains.parts import LogAccess
from crewlet.framework.feature import Host
from crewlet.storage.statelog.answers import Written
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import Author

MAX_SKILLS: Final = 500

type Action = Literal["create", "update", "unchanged"]


class Editor:
    """Writes skills for people, and guards the space of skills against other writes."""

    def __init__(self, host: Host, library: Library) -> None:
        self._host = host
        self._library = library

    async def check(self, access: LogAccess, page: PagePreview) -> None:
        """Raise Rejected if a write would break the rules of the space of skills.

        It is called before each write of any page. Raises ReadRefused too.
        """
        space = access.company.skill_space
        if space not in (page.space, page.old_space):
            return
        if not is_person(access.by):
            raise Rejected("reserved_space", f"only people write to {space}, the space of skills")
        if page.space != space or page.trashed or not page.is_top:
            return
        try:
            _check_seats(checked(page.title, page.body), access.company)
        except BadSkill as error:
            why = f"{page.title[:80]} is not a valid skill: {error}"
            raise Rejected("bad_skill", why) from None
        if sum(one.id != page.id for one in (await self._library.current()).values()) >= MAX_SKILLS:
            raise Rejected("bad_skill", f"there are {MAX_SKILLS} skills, the limit; trash one")

    async def put(self, by: Author, name: str, file: str, text: str, note: str) -> Action:
        """Create or update one file of the skill `name`, and say which. Raises Refused."""
        if file != SKILL_MD and not is_reference(file):
            why = "`file` must be the path of a Markdown file inside the skill's folder"
            raise Refused("bad_args", why, exit=2)
        host = self._host
        space = self._host.company().skill_space
        hooks = [host.use(PageHooks)]
        access = LogAccess(service=host.state_logs, company=host.company(), by=by, provided=hooks)
        with refusals():
            if file == SKILL_MD:
                skill = (await self._library.current(exact=True)).get(name)
                id = skill and skill.id
                title = name
                parent = None
            else:
                skill = await self._library.require(name)
                id = skill.references.get(file)
                title = f"{name}/{file}"
                parent = skill.id
            if not id:
                new = CreatePage(
                    space=space, title=title, parent=parent, body=text, note=note, quiet=True
                )
                _confirm(await operations.create(access, new))
                return "create"
            page = await self._library.page(id)
            if page.body == text or (parent is None and _is_export_of(page.body, text)):
                return "unchanged"
            # The whole text is now this person's.
            change = ChangePage(page=id, if_match=page.version, body=text, note=note, reviewed=True)
            _confirm(await operations.change(access, change))
            return "update"

    async def promote(self, by: Author, name: str) -> bool:
        """Give the skill to all seats. False if they have it. Raises Refused."""
        skill = await self._library.require(name)
        if skill.file is None:
            raise Refused("bad_skill", f"{name} is not a valid skill: {skill.problem}")
        if not skill.file.seats:
            return False
        await self.put(by, name, SKILL_MD, skill.file.for_seats().text(), "given to all seats")
        publish(self._host, SkillPromoted(agent_role=skill.file.seats[0], skill=name))
        return True


def _is_export_of(body: str, text: str) -> bool:
    """Whether `text` is only the exported form of `body`, so that importing it changes nothing."""
    try:
        return skill_file.portable(body) == text
    except BadSkill:
        return False


def _confirm(written: Written) -> None:
    if written.outcome in ("pending", "unknown"):
        raise Refused("not_now", "the write is not confirmed yet; run the command again", exit=1)


def _check_seats(file: SkillFile, company: Company) -> None:
    handles = [seat.handle for seat in company.agents()]
    for name in file.seats:
        if name not in handles:
            hint = nearest(name[:80], handles)
            raise BadSkill(f"`{SEATS}` names {name[:80]}, which is no agent{hint}")
