"""Starts the broker that the settings name. No other code depends on the kind of broker."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import Final, assert_never

import structlog
from msgspec.structs import replace

from actors.delivery import Mailbox
from actors.ports import PUBLISH_S, NoMailbox, NotLive, Receipt, Unavailable
from crewlet import topics
from crewlet.broker.coordination.protocol import DEFAULT_TTL_S
from crewlet.broker.delayed_events import DelayedEvents, LossRecord
from crewlet.broker.health import Damage, Trouble
from crewlet.broker.jetstream.client import JetStreamBroker, wait_for_cluster
from crewlet.broker.jetstream.wire.connection import DOMAIN, NoResponders
from crewlet.broker.jetstream.wire.credentials import address_of
from crewlet.broker.jetstream.wire.silences import ELECTION_S
from crewlet.broker.logs import LogRefused
from crewlet.broker.port import CompanyBroker
from crewlet.broker.replication import Replication
from crewlet.broker.server import store_owner
from crewlet.broker.server.embedded import EmbeddedServer
from crewlet.broker.server.leaf_monitor import LinkWatch
from crewlet.broker.server.log_monitor import LogTail
from crewlet.broker.server.store_check import damage_in
from crewlet.broker.server.voters import read_voters
from crewlet.broker.settings import STORE, StreamSettings, checked, leaf_link, membership
from crewlet.broker.snapshots import RESTORE_FOLDER
from crewlet.errors import BrokerRefused

RUN_FILES_FOLDER: Final = "broker"
"""Folder below the data folder for the run files of a server that stores in memory."""

CLUSTER_WAIT_S: Final = 300.0
"""How long a node waits for its cluster to have a leader and room for all replicas. On the first
boot this lasts until the last member has started."""

RECREATE_RETRY_S: Final = 0.1

_EVENTS: Final = topics.EVENTS.removesuffix(">")

log = structlog.get_logger(__name__)


class EmbeddedBroker(JetStreamBroker):
    """A client together with its embedded server, which may be a member of a cluster.

    Implements `crewlet.broker.health.HasOwnServer`."""

    def __init__(
        self,
        server: EmbeddedServer,
        settings: StreamSettings,
        node_id: str,
        domain: str = "",
        lease_ttl_s: float = DEFAULT_TTL_S,
        seal: str = "",
        staged: Path | None = None,
    ) -> None:
        super().__init__(
            replace(server.address, name=node_id, domain=domain),
            memory=settings.alone and not settings.folder,
            replicas=settings.replicas,
            event_retention_hours=settings.event_retention_hours,
            ack_window_s=settings.ack_window_s,
            exclusive=settings.alone,
            patience_s=0.0 if settings.alone else CLUSTER_WAIT_S,
            lease_ttl_s=lease_ttl_s,
            seal=seal,
            staged=staged,
        )
        self._server = server
        server.on_moved = lambda url: self.set_servers([url])
        self.on_failure: Callable[[str], None] = lambda reason: None
        self.linger_s = 0.0
        server.on_failure = lambda reason: self.on_failure(reason)  # noqa: PLW0108 - set later
        self.logs.check_space = self._check_log_space
        losses = LossRecord(server.log.with_name("events.waiting"), lambda: self.store)
        self._delayed = DelayedEvents(super().publish, lambda: not server.space.scarce, losses)
        self._ensured: dict[Mailbox, None] = {}
        self._recreating: asyncio.Task[None] | None = None
        if settings.alone and not settings.folder:
            server.on_restarted = self._recreate_soon

    @property
    def server_pid(self) -> int | None:
        """The process id of the server."""
        return self._server.pid

    def trouble(self) -> Trouble | None:
        return self._server.trouble()

    def damage(self) -> Damage | None:
        return damage_in(self._server.folder)

    async def replication(self) -> Replication:
        return replace(await super().replication(), voters=read_voters(self._server.folder))

    async def publish(
        self, topic: str, body: bytes, *, message_id: str, within_s: float = PUBLISH_S
    ) -> Receipt:
        """Publish a message. While disk space is scarce, an event waits in memory instead.

        The events of a turn can be larger than its message. Working through a long backlog would
        otherwise use up the space that is reserved for the mailboxes.
        """
        if topic.startswith(_EVENTS):
            if self._server.recent_space.scarce:
                self._connection.check_live()
                self._delayed.add(topic, body, message_id)
                return Receipt(position=0, duplicate=False)
            await self._delayed.flush(within_s)  # so that a turn's end follows its start
        try:
            return await super().publish(topic, body, message_id=message_id, within_s=within_s)
        except NoMailbox:
            if self._recreating is None or self._recreating.done():
                raise
            raise Unavailable("the restarted broker's mailboxes are being created") from None

    def edit_delayed_events(self, edit: Callable[[bytes], bytes]) -> bool:
        return self._delayed.edit(edit)

    async def retained(self, pattern: str, since: datetime) -> AsyncIterator[Sequence[bytes]]:
        if not await self._delayed.flush(PUBLISH_S):
            raise Unavailable("the events that waited for disk space are still being stored")
        async for page in super().retained(pattern, since):
            yield page

    async def ensure(self, mailbox: Mailbox) -> bool:
        created = await super().ensure(mailbox)
        self._ensured[mailbox] = None
        return created

    async def delete(self, mailbox: Mailbox) -> bool:
        self._ensured.pop(mailbox, None)
        return await super().delete(mailbox)

    async def start(self) -> None:
        await super().start()
        self._delayed.start()

    async def stop(self) -> None:
        """Stop the client first, so that it can requeue its messages, and then the server."""
        try:
            if self._recreating is not None:
                self._recreating.cancel()
            await self._delayed.stop(PUBLISH_S)
            await super().stop()
            await asyncio.sleep(self.linger_s)
            self.linger_s = 0.0
        finally:
            await self._server.stop()

    def _check_log_space(self, subject: str) -> None:
        """Refuse an append to a state log while disk space is scarce: the mailboxes need the rest.

        A barrier, which a read appends, still passes, so that reads continue.
        """
        if self._server.space.scarce and not topics.is_state_barrier(subject):
            raise LogRefused("the broker's disk is almost full: free space on it")

    def _recreate_soon(self) -> None:
        log.error("broker_memory_lost", note="without stream.store_dir, a restart loses messages")
        if self._recreating is not None:
            self._recreating.cancel()
        self._recreating = asyncio.create_task(self._recreate_mailboxes())

    async def _recreate_mailboxes(self) -> None:
        """Create the streams and mailboxes again on a restarted server that stores in memory."""
        while True:
            try:
                await self._provision()
                for mailbox in list(self._ensured):
                    if mailbox in self._ensured:
                        await super().ensure(mailbox)
            except Unavailable:
                await asyncio.sleep(RECREATE_RETRY_S)
            except NotLive:
                return
            except BrokerRefused as error:
                self.on_failure(str(error))
                return
            else:
                return


class LeafBroker(EmbeddedBroker):
    """An embedded broker whose server stores nothing and forwards to the cluster's members."""

    def __init__(
        self,
        server: EmbeddedServer,
        settings: StreamSettings,
        node_id: str,
        tail: LogTail,
        lease_ttl_s: float = DEFAULT_TTL_S,
        seal: str = "",
    ) -> None:
        super().__init__(server, settings, node_id, DOMAIN, lease_ttl_s, seal)
        self._link = LinkWatch(self._api, tail)

    async def _provision(self) -> None:
        """Raises Unavailable, which is retried, until the leaf has a link to a member."""
        self._link.start(self.chores)
        if not self._connection.connected:
            reason = self._link.trouble or "none answered yet"
            raise Unavailable(f"the leaf has no connection to a member: {reason}")
        try:
            await super()._provision()
        except NoResponders as error:
            raise Unavailable(str(error)) from error

    async def stop(self) -> None:
        """Stop the link monitor after the client, whose last verdicts go over the link."""
        try:
            await super().stop()
        finally:
            await self._link.stop()


async def open_broker(
    settings: StreamSettings,
    *,
    node_id: str,
    data_dir: Path,
    lease_ttl_s: float = DEFAULT_TTL_S,
    seal: str = "",
    now: Callable[[], datetime] | None = None,
) -> CompanyBroker:
    """Start a broker. Its `stop` also stops the server that was started for it.

    `now` dates the messages of an in-memory broker; a server has its own clock.

    Raises ConfigError for contradicting settings, NodeRefused if another process holds the folder,
    BrokerRefused for an unusable server, and Unavailable if no server answers."""
    checked(settings)
    match settings.type:
        case "embedded":
            return await _start_embedded(settings, node_id, data_dir, lease_ttl_s, seal)
        case "nats":
            return await _started(
                JetStreamBroker(
                    address_of(settings, node_id),
                    replicas=settings.replicas,
                    event_retention_hours=settings.event_retention_hours,
                    ack_window_s=settings.ack_window_s,
                    patience_s=CLUSTER_WAIT_S if settings.replicas > 1 else 0.0,
                    lease_ttl_s=lease_ttl_s,
                    seal=seal,
                    staged=data_dir / RESTORE_FOLDER,
                )
            )
        case "memory":
            from crewlet.broker.memory import MemoryBroker

            memory = MemoryBroker(now=now, ack_window_s=settings.ack_window_s)
            return await _started(memory.client(node_id))
        case _:
            assert_never(settings.type)


async def outlast_election[T](work: Callable[[], Awaitable[T]], settings: StreamSettings) -> T:
    """Await `work`, and in a cluster repeat it for up to ELECTION_S while it is Unavailable.

    A cluster answers no request about a durable consumer while that elects its leader.
    """
    return await wait_for_cluster(work, ELECTION_S if settings.replicas > 1 else 0.0)


async def _start_embedded(
    settings: StreamSettings, node_id: str, data_dir: Path, lease_ttl_s: float, seal: str
) -> CompanyBroker:
    folder = (data_dir / (settings.folder or RUN_FILES_FOLDER)).absolute()
    member = membership(settings.cluster, node_id) if settings.cluster is not None else None
    leaf = leaf_link(settings.leaf, node_id) if settings.leaf is not None else None
    sync = settings.sync if settings.folder else None
    server = EmbeddedServer(folder, sync=sync, member=member, leaf=leaf)
    tail = LogTail(server.log)  # from before its first line
    await server.start()
    broker = (
        EmbeddedBroker(server, settings, node_id, "", lease_ttl_s, seal, data_dir / RESTORE_FOLDER)
        if leaf is None
        else LeafBroker(server, settings, node_id, tail, lease_ttl_s, seal)
    )
    try:
        _reserve_default_store(data_dir / STORE, store_owner.owner_of(member))
        return await _started(broker)
    except BaseException:
        await broker.stop()
        raise


def _reserve_default_store(folder: Path, owner: store_owner.StoreOwner | None) -> None:
    """Mark the default store folder as a cluster member's, even if `store_dir` is elsewhere.

    A start without the node file opens this folder. The owner file makes that start fail, instead
    of beginning an empty company.
    """
    with suppress(OSError):  # such a start could not write there either
        if owner is not None and not store_owner.has_streams(folder):
            store_owner.write(folder, owner)


async def _started(broker: CompanyBroker) -> CompanyBroker:
    await broker.start()
    return broker
