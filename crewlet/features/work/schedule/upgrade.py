"""Migration of the schedules' dispatches and of the scheduler's state.

0.9.1 kept the dispatches in the bucket `fires`. A dispatch says that the task for one due time was
sent. Without it, the task could be sent again.
"""

from typing import Final

import msgspec
import structlog
from msgspec import structs

from crewlet.broker.coordination.store import CONFIG, FIRES, Entry
from crewlet.broker.upgrade import Step, Upgrade
from crewlet.company.load import read_company
from crewlet.company.problems import Report
from crewlet.features.work.schedule.dispatches import DISPATCHES, Dispatch
from crewlet.features.work.schedule.identity import traits_of
from crewlet.features.work.schedule.state import STATE

_NOTICES: Final = "notice."
"""The prefix of other rows in that bucket, which are no dispatches."""

log = structlog.get_logger(__name__)


async def _copy_dispatches(upgrade: Upgrade) -> None:
    """Copy each dispatch to its new table. The old rows expire by themselves, after two days."""

    async def copy(entry: Entry) -> None:
        try:
            old = msgspec.json.decode(entry.value, type=dict[str, object])
            dispatch = msgspec.convert({"due": old.get("at"), **old}, Dispatch)
        except msgspec.MsgspecError as error:
            log.warning("dispatch_skipped", key=entry.key, error=str(error))
            return
        await DISPATCHES.try_write(upgrade.store, entry.key, dispatch)

    entries = await upgrade.store.list(FIRES)
    await upgrade.each([one for one in entries if not one.key.startswith(_NOTICES)], copy)


class _Revision(msgspec.Struct):
    source_text: str


async def _note_traits(upgrade: Upgrade) -> None:
    """Store the traits of the schedules, which 0.11.0 knew only by the digest of their content.

    They come from the active revision, because the file may be edited together with the upgrade.
    """
    states = await STATE.readable(upgrade.store)
    active = await upgrade.store.get(CONFIG, "active")
    if not states or active is None:
        return
    try:
        text = msgspec.json.decode(active.value, type=_Revision).source_text
    except msgspec.MsgspecError as error:
        log.warning("revision_skipped", error=str(error))
        return
    company = read_company(text, Report("revision", skip_unset=True, is_stored=True)).company
    state = states[0].value
    entries = dict(state.entries)
    for entry in company.schedules if company else ():
        if (known := entries.get(entry.digest)) and known.traits is None:
            entries[entry.digest] = structs.replace(known, traits=traits_of(entry))
    if entries != state.entries:
        noted = structs.replace(state, entries=entries)
        await STATE.write(upgrade.store, "", noted, states[0].revision)


COPY_DISPATCHES: Final = Step("claims of fires", _copy_dispatches)
NOTE_TRAITS: Final = Step("traits of schedules", _note_traits)
