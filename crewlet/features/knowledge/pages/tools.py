"""The tools `page_search`, `page_list`, `page_get` and `page_write`."""

from datetime import date
from typing import Annotated, Any, Final

from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import asdict

from crewlet.features.knowledge.pages import operations, questions
from crewlet.features.knowledge.pages.arguments import (
    Arguments,
    ChangePage,
    Count,
    CreatePage,
    DiffPage,
    Followers,
    GetPage,
    ListPages,
    ListRevisions,
    Name,
    Note,
    PageQuery,
    Reference,
    SearchPages,
    Version,
)
from crewlet.features.knowledge.pages.edits import Edit
from crewlet.features.knowledge.pages.hooks import PageHooks
from crewlet.framework.domains.parts import DomainTool, LogAccess
from crewlet.storage.statelog.answers import Answer, Written
from crewlet.storage.statelog.domain import Rejected

PIECE_BYTES: Final = 24_000
"""The text in one answer of `page_get`. It leaves room for the page's lists within 64 KiB."""

MAX_LISTED_ROWS: Final = 50


def _about(text: str) -> Meta:
    return Meta(description=text)


class PageGet(Arguments, frozen=True, kw_only=True):
    page: Reference
    offset: Annotated[Count, _about("Start here: a `next_offset`, or a hit's `offset`.")] = 0
    version: Annotated[Version | None, _about("Read this earlier version.")] = None
    authors: Annotated[bool, _about("Also tell who wrote each paragraph, in which turn.")] = False
    history: Annotated[bool, _about("Instead of the text, list the versions.")] = False
    diff_from: Annotated[
        Version | None, _about("Instead of the text, show what changed since this version.")
    ] = None


class PageList(Arguments, frozen=True, kw_only=True):
    space: Annotated[Name, _about("Only this space.")] = ""
    parent: Annotated[str, _about("Only the pages directly below this page.")] = ""
    links_to: Annotated[str, _about("Only the pages that link to this page.")] = ""
    owner: Annotated[Name, _about("Only the pages that this seat owns.")] = ""
    trashed: Annotated[bool, _about("List the trash instead.")] = False
    recent: Annotated[bool, _about("Most recently changed first, instead of by title.")] = False
    after: Annotated[str, _about("The `next` of the previous answer.")] = ""


class PageWrite(Arguments, frozen=True, kw_only=True):
    page: Annotated[
        str, _about("The page to change: its id, or SPACE/Title. Leave out to create one.")
    ] = ""
    title: Annotated[str | None, _about("The title of a new page, or a new title.")] = None
    space: Annotated[Name, _about("Where to create or move it. Default: your unit's space.")] = ""
    body: Annotated[
        str | None, _about("The whole Markdown text. For an existing page it needs `version`.")
    ] = None
    edits: Annotated[
        tuple[Edit, ...], Meta(max_length=100, description="Replacements; all or none are made.")
    ] = ()
    append: Annotated[str, _about("Text to add as a new paragraph at the end.")] = ""
    version: Annotated[
        Version | None, _about("The version that you read. Refused if the page has changed since.")
    ] = None
    parent: Annotated[str | UnsetType | None, _about("Put it below this page.")] = UNSET
    owner: Annotated[Name | UnsetType | None, _about("The seat that keeps it correct.")] = UNSET
    review_by: Annotated[date | UnsetType | None, _about("YYYY-MM-DD: wakes the owner then.")] = (
        UNSET
    )
    follow: Annotated[bool | None, _about("Whether later changes wake you.")] = None
    trashed: Annotated[bool | None, _about("true moves it to the trash, false restores.")] = None
    note: Annotated[Note, _about("One line on why, for the history.")] = ""


async def _get(access: LogAccess, args: PageGet) -> Answer[Any]:
    page = args.page
    version = args.version
    if args.diff_from is not None:
        diff = DiffPage(page=page, old=args.diff_from, new=version)
        return await access.read(questions.DIFF, diff)
    if args.history:
        revisions = ListRevisions(page=page, before=version and version + 1, limit=MAX_LISTED_ROWS)
        return await access.read(questions.REVISIONS, revisions)
    piece = GetPage(
        page=page, version=version, offset=args.offset, max_bytes=PIECE_BYTES, authors=args.authors
    )
    answer = await access.read(questions.GET, piece)
    found = answer.value
    access.use(PageHooks).read(access.turn, "get_page", {found.id: f"{found.space}/{found.title}"})
    return answer


async def _search(access: LogAccess, args: PageQuery) -> Answer[Any]:
    answer = await operations.search(access, SearchPages(**asdict(args)))
    hits = {hit.id: hit.page for hit in answer.value.hits}
    access.use(PageHooks).read(access.turn, "search", hits, args.query)
    return answer


async def _list(access: LogAccess, args: PageList) -> Answer[Any]:
    fields = {name: getattr(args, name) for name in args.__struct_fields__}
    return await operations.list_pages(access, ListPages(**fields, limit=MAX_LISTED_ROWS))


async def _write(access: LogAccess, args: PageWrite) -> Written:
    followers = None
    if args.follow is not None:
        if not access.by.seat:
            raise Rejected("bad_follow", "only a seat can follow a page, and you have none")
        own = (access.by.seat,)
        followers = Followers(add=own) if args.follow else Followers(remove=own)
    if not args.page:
        return await operations.create(access, _creation(args, followers))
    change = ChangePage(
        page=args.page,
        if_match=args.version,
        body=UNSET if args.body is None else args.body,
        edits=args.edits,
        append=args.append,
        title=args.title,
        space=args.space or None,
        parent=args.parent,
        owner=args.owner,
        review_by=args.review_by,
        trashed=args.trashed,
        followers=followers or UNSET,
        note=args.note,
    )
    try:
        return await operations.change(access, change)
    except Rejected as error:
        may_be_new = args.body is not None and (args.title or args.version is None)
        if error.reason != "not_found" or not may_be_new:
            raise
        hint = "To create a page, leave out `page` and give `title`"
        raise Rejected(error.reason, f"{error}. {hint}") from None


def _creation(args: PageWrite, followers: Followers | None) -> CreatePage:
    if not args.title or args.edits or args.append or args.trashed:
        raise Rejected(
            "invalid", "to change a page, name it in `page`; to create one, give `title` and `body`"
        )
    return CreatePage(
        space=args.space,
        title=args.title,
        body=args.body or "",
        parent=args.parent or None,
        owner=args.owner or None,
        review_by=args.review_by or None,
        followers=followers,
        note=args.note,
    )


TOOLS: Final = (
    DomainTool(
        name="page_search",
        description="Search the company's wiki pages.",
        args=PageQuery,
        run=_search,
        offers={"query": "Keywords"},
        area="space",
    ),
    DomainTool(
        name="page_list",
        description="List the wiki pages.",
        args=PageList,
        run=_list,
        offers={"after": "The last result's next"},
        area="space",
    ),
    DomainTool(
        name="page_get",
        description="Read a wiki page that you have found.",
        args=PageGet,
        run=_get,
        offers={"page": "Id or SPACE/Title", "offset": "A next_offset"},
    ),
    DomainTool(
        name="page_write",
        description="Create or change a wiki page, never a file. Also takes: edits [{old, new}].",
        args=PageWrite,
        run=_write,
        verbatim=("old",),  # it only finds the place
        writes=True,
        clears={"body": "", "parent": None, "owner": None, "review_by": None},
        offers={
            "title": "Of a new page",
            "body": "Whole text",
            "page": "Id, to change one",
            "version": "The one you read",
            "append": "Text to add",
        },
        area="space",
    ),
)
