"""Decides which record a write to pages appends.

Each command has two functions. Its `_scope` function names the paths that the write depends on,
such as a page or a title. The other checks the arguments against the tables, and returns the record
as a `Draft`, or `Unchanged`, or raises Rejected.
"""

from typing import Final

from msgspec import UNSET
from msgspec.structs import replace

from crewlet.features.knowledge.pages import edits, markup, names, records, rows, rules
from crewlet.features.knowledge.pages.arguments import (
    ChangePage,
    CreatePage,
    Followers,
    MarkDue,
    OfPage,
    SetSpace,
)
from crewlet.features.knowledge.pages.records import (
    PageRecord,
    PurgeRecord,
    SpaceRecord,
    Text,
    Title,
)
from crewlet.features.knowledge.pages.results import PagePreview, receipt
from crewlet.features.knowledge.pages.rows import Page
from crewlet.storage.statelog.domain import (
    Command,
    Draft,
    Rejected,
    Tables,
    Unchanged,
    WriteContext,
)


def _space_scope(tables: Tables, args: SetSpace) -> tuple[str, ...]:
    return (args.key, f"{names.ALL_SPACES}/{args.key}")


def _set_space(tables: Tables, args: SetSpace, context: WriteContext) -> Draft | Unchanged:
    known = tables.one("SELECT unit, lead FROM space WHERE key = ?", (args.key,))
    if known == (args.unit, args.lead):
        return Unchanged({"space": args.key})
    record = SpaceRecord(args.key, args.unit, args.lead)
    return Draft(kind=records.SPACE, id=args.key, scope=_space_scope(tables, args), body=record)


def _create_scope(tables: Tables, args: CreatePage) -> tuple[str, ...]:
    space = names.space_key(args.space)
    title = names.title_path(space, names.canonical(names.checked_title(args.title)))
    return (title, *_parent_scope(tables, space, args.parent))


def _create(tables: Tables, args: CreatePage, context: WriteContext) -> Draft:
    page = Page(names.page_id(context.op_id))
    space = names.space_key(args.space)
    text = _text_edit(tables, "", args.body)
    record = PageRecord(
        id=page.id,
        version=0,
        space=space,
        title=_title(args.title),
        parent=_parent(tables, space, args.parent).id if args.parent else None,
        text=replace(text, mentions=()) if args.quiet else text,
        owner=context.by.seat or None if args.owner is None else args.owner,
        review_by=None if args.review_by is None else args.review_by.isoformat(),
        note=args.note,
    )
    return _draft(tables, page, _with_followers(tables, record, args.followers))


def _change_scope(tables: Tables, args: ChangePage) -> tuple[str, ...]:
    paths = rows.scope_of(tables, args.page)
    page = rows.find(tables, args.page)
    if page is None or not isinstance(args.parent, str):
        return paths
    return (*paths, *_parent_scope(tables, names.space_key(args.space or page.space), args.parent))


def _change(tables: Tables, args: ChangePage, context: WriteContext) -> Draft | Unchanged:
    """Return a record with only the fields that differ from the page. None means unchanged."""
    page = rows.require_current(tables, args.page)
    _check_version(page, args)
    space = page.space if args.space is None else names.space_key(args.space)
    title = None if args.title is None else _title(args.title)
    owner = page.owner if args.owner is UNSET else args.owner or ""
    review_by = page.review_by if args.review_by is UNSET else str(args.review_by or "")
    if review_by and not owner and args.owner is UNSET:
        owner = context.by.seat
    parent = _new_parent(tables, page, space, args)
    record = PageRecord(
        id=page.id,
        version=page.version,
        space=None if space == page.space else space,
        title=None if title is None or title.text == page.title else title,
        parent=None if parent == page.parent else parent,
        text=_new_text(tables, page, args),
        owner=None if owner == page.owner else owner,
        review_by=None if review_by == page.review_by else review_by,
        trashed=None if args.trashed == bool(page.trashed) else args.trashed,
        reviewed=args.reviewed and rows.is_unreviewed(tables, page.id),
    )
    if args.followers is not UNSET:
        record = _with_followers(tables, record, args.followers or Followers(set=()))
    if record == PageRecord(id=page.id, version=page.version):
        return Unchanged(receipt(page))
    if page.trashed and record.trashed is None:
        raise Rejected("trashed", f"{page.address} is in the trash; restore it first", id=page.id)
    note = args.note or (f"back to version {args.revert_to}" if args.revert_to else "")
    return _draft(tables, page, replace(record, note=note))


def _check_version(page: Page, args: ChangePage) -> None:
    """Refuse a stale `if_match`, and a new whole text without one: it could undo an unseen edit."""
    if args.if_match is None and args.body is not UNSET:
        raise Rejected(
            "version_needed",
            f"to replace the whole text of {page.address}, give the version that you read; "
            "to change a part, give its old and new text",
        )
    if args.if_match not in (None, page.version):
        raise Rejected(
            "version_mismatch",
            f"{page.address} is at version {page.version}, not {args.if_match}; "
            f"{page.author} changed it last. Read it again and repeat your change",
            version=page.version,
            by=page.author,
        )


def _title(text: str) -> Title:
    title = names.checked_title(text)
    return Title(title, names.canonical(title))


def preview(tables: Tables, args: ChangePage) -> PagePreview:
    """Return the page as it would be after the change, without writing anything."""
    page = rows.require_current(tables, args.page)
    space = page.space if args.space is None else names.space_key(args.space)
    _, after = _old_and_new_text(tables, page, args) or (
        "",
        rows.body(tables, page.id, page.text_version),
    )
    return PagePreview(
        id=page.id,
        old_space=page.space,
        space=space,
        title=page.title if args.title is None else _title(args.title).text,
        is_top=not _new_parent(tables, page, space, args),
        trashed=bool(page.trashed) if args.trashed is None else args.trashed,
        body=after,
    )


def _new_text(tables: Tables, page: Page, args: ChangePage) -> Text | None:
    """Return the record's edit of the text, or None if the text stays the same."""
    before, after = _old_and_new_text(tables, page, args) or ("", "")
    return None if after == before else _text_edit(tables, before, after)


def _old_and_new_text(tables: Tables, page: Page, args: ChangePage) -> tuple[str, str] | None:
    """The text before and after the change; None if the change names no text."""
    # A change may give the text in one of three ways: whole, as an earlier version, or as edits.
    ways = [args.body is not UNSET, args.revert_to is not None, bool(args.edits or args.append)]
    if not any(ways):
        return None
    if sum(ways) > 1:
        raise Rejected("bad_edit", "give the whole text, or edits, or a version to go back to")
    before = rows.body(tables, page.id, page.text_version)
    if args.body is not UNSET:
        after = args.body or ""
    elif args.revert_to is not None:
        after = rows.body(tables, page.id, rows.text_version(tables, page, args.revert_to))
    else:
        after = edits.appended(edits.replaced(before, args.edits, page.version), args.append)
    return before, after


def _text_edit(tables: Tables, before: str, after: str) -> Text:
    """Describe an edit: the range that is replaced, the page's links, and the new mentions."""
    start, end, new = edits.difference(before, names.checked_body(after))
    links = markup.links(after, rows.spaces(tables))
    return Text(start, end, new, links, markup.new_mentions(before, after))


def _parent_reference(tables: Tables, space: str, parent: str) -> str:
    """Let a parent be named by its title alone, because it must be in the same space."""
    in_space = f"{space}/{parent}"
    if rows.find(tables, parent) is None and not parent.lower().startswith(f"{space}/"):
        return parent if names.is_id(parent) and not rows.find(tables, in_space) else in_space
    return parent


def _parent_scope(tables: Tables, space: str, parent: str | None) -> tuple[str, ...]:
    return rows.scope_of(tables, _parent_reference(tables, space, parent)) if parent else ()


def _parent(tables: Tables, space: str, parent: str) -> Page:
    return rows.require(tables, _parent_reference(tables, space, parent))


def _new_parent(tables: Tables, page: Page, space: str, args: ChangePage) -> str:
    """Return the parent's id. A page that loses its parent by a move or a restore goes on top."""
    if args.parent is not UNSET:
        return _parent(tables, space, args.parent).id if args.parent else ""
    parent = rows.by_id(tables, page.parent)
    if page.trashed and args.trashed is not False:
        return page.parent
    return "" if parent is None or parent.trashed or parent.space != space else parent.id


def _with_followers(tables: Tables, record: PageRecord, change: Followers | None) -> PageRecord:
    """Return the record with the handles that start and stop following the page."""
    if change is None:
        return record
    current = set(rows.followers(tables, record.id))
    wanted = ((current if change.set is None else set(change.set)) | {*change.add}) - {
        *change.remove
    }
    # An author follows by writing, unless the same record says otherwise.
    unfollow = (current - wanted) | ({*change.remove} if record.text is not None else set())
    return replace(record, follow=tuple(sorted(wanted - current)), unfollow=tuple(sorted(unfollow)))


def _draft(tables: Tables, page: Page, record: PageRecord) -> Draft:
    """Check the page as the record would leave it, and return the record's draft."""
    review_by = page.review_by if record.review_by is None else record.review_by
    if review_by and not (page.owner if record.owner is None else record.owner):
        raise Rejected("owner_needed", "a page with a review date needs an owner to wake")
    new = rules.moved(page, record)
    rules.check(tables, page, new)
    return Draft(
        kind=records.PAGE,
        id=page.id,
        scope=rules.scope(page, new),
        body=record,
        rests_on=rules.page_paths(page, new),
    )


def _page_scope(tables: Tables, args: OfPage | MarkDue) -> tuple[str, ...]:
    return rows.scope_of(tables, args.page)


def _mark_due(tables: Tables, args: MarkDue, context: WriteContext) -> Draft | Unchanged:
    """Mark a page's review as due, unless it is marked, trashed or has another date by now."""
    page = rows.require(tables, args.page)
    if page.trashed or page.review_sent or page.review_by != args.review_by.isoformat():
        return Unchanged(receipt(page))
    return _draft(tables, page, PageRecord(id=page.id, version=page.version, review_due=True))


def _purge(tables: Tables, args: OfPage, context: WriteContext) -> Draft:
    page = rows.require_current(tables, args.page)
    if not page.trashed:
        raise Rejected("not_trashed", f"{page.address} is not in the trash; trash it first")
    path = names.page_path(page.space, page.id)
    return Draft(
        kind=records.PURGE, id=page.id, scope=(path,), body=PurgeRecord(page.id), rests_on=(path,)
    )


SET_SPACE: Final = Command(names.DOMAIN, "set_space", SetSpace, _space_scope, _set_space)
CREATE: Final = Command(names.DOMAIN, "create", CreatePage, _create_scope, _create)
CHANGE: Final = Command(names.DOMAIN, "change", ChangePage, _change_scope, _change)
MARK_DUE: Final = Command(names.DOMAIN, "mark_due", MarkDue, _page_scope, _mark_due)
PURGE: Final = Command(names.DOMAIN, "purge", OfPage, _page_scope, _purge)
