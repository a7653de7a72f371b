"""Decides which node works which seat. Nodes that see the same board reach the same decision.

- Seats with the same demand form a group. Each group is shared among the eligible nodes so that
  their counts differ by at most one.
- An extra seat stays with the node that has it, so a stable fleet moves nothing, unless moving it
  evens out the totals over all groups. Singletons move before seats do.
- A seat that is being handed off counts for its target.
- A node releases what exceeds its share and acquires the free seats assigned to it. Seats that an
  operator moved are released last.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final, Literal

from msgspec import Struct, field
from msgspec.structs import replace

Reason = Literal["gone", "role", "placement", "balance"]

ANYWHERE: Final = ""
SEATS: Final = "seats"
WORKERS: Final = "workers"


class Demand(Struct, frozen=True, order=True):
    """What a seat or singleton requires of a node: its id (empty: any), all labels and the role."""

    node: str = ANYWHERE
    labels: tuple[tuple[str, str], ...] = ()
    role: str = SEATS


class Member(Struct, frozen=True):
    """A node with a live session. `open`: it is not draining. Empty `roles` means all roles."""

    id: str
    labels: Mapping[str, str] = field(default_factory=dict)
    open: bool = True
    roles: tuple[str, ...] = ()


class Place(Struct, frozen=True):
    """The placement state of one seat or singleton.

    - `holder`: the node that holds it; empty if it is free.
    - `preferred`: the target of its current or last hand-off.
    - `ordered`: an operator chose that target, regardless of the shares.
    - `waits`: it has been free for so long that any node may acquire it.
    - `avoid`: the node that last acquired it and could not establish it.
    """

    handle: str
    demand: Demand = Demand()
    holder: str = ""
    preferred: str = ""
    ordered: bool = False
    waits: bool = False
    avoid: str = ""


class Board(Struct, frozen=True):
    """The input of a strategy on node `me`.

    `members` is sorted by id and includes `me`. `places` has every seat and singleton in company
    order. `gone` has those that `me` holds and the company no longer has.
    """

    me: str
    members: Sequence[Member]
    places: Sequence[Place]
    gone: Sequence[str] = ()


class GiveUp(Struct, frozen=True):
    """Release a seat that this node holds. `to` is the node that should acquire it next."""

    handle: str
    reason: Reason
    to: str = ""


class Moves(Struct, frozen=True):
    """What this node should do, in order. `unplaceable`: seats that no live node may work."""

    give_up: tuple[GiveUp, ...] = ()
    take: tuple[str, ...] = ()
    unplaceable: tuple[str, ...] = ()


type Strategy = Callable[[Board], Moves]
"""A placement strategy. It must be a pure function of the board and consistent across nodes: if one
node releases a seat to another, the strategy must acquire it there."""


def decide(strategy: Strategy, board: Board) -> Moves:
    """Run a strategy and remove the moves that are not allowed.

    The node acquires no seat that is held or that it may not work. A release gets the reason
    "balance", which is rate-limited, exactly if the node could keep the seat. Raises what the
    strategy raises, and TypeError if the result is not a well-formed Moves.
    """
    moves = strategy(board)
    if not isinstance(moves, Moves):
        raise TypeError(f"a strategy must return Moves, not {type(moves).__name__}")
    if moves == Moves():  # common case: avoid indexing thousands of places
        return moves
    ids = {member.id for member in board.members}
    me = next(member for member in board.members if member.id == board.me)
    places = {seat.handle: seat for seat in board.places}

    def eligible(handle: str) -> bool:
        return handle in places and may_work(me, places[handle].demand)

    def with_reason(one: GiveUp) -> GiveUp:
        if eligible(one.handle):
            return replace(one, reason="balance")
        return replace(one, reason="placement") if one.reason == "balance" else one

    def with_known_target(one: GiveUp) -> GiveUp:
        """Clear a target that is not a member, so that any node may acquire the seat."""
        return one if one.to in ids or not one.to else replace(one, to="")

    give_up = [with_reason(with_known_target(one)) for one in moves.give_up if one.to != board.me]
    take = [handle for handle in moves.take if eligible(handle) and not places[handle].holder]
    unplaceable = [handle for handle in moves.unplaceable if handle in places]
    return Moves(tuple(give_up), tuple(take), tuple(unplaceable))


def fair_shares(board: Board) -> Moves:
    """The default strategy: share each group of seats evenly among its eligible nodes."""
    give_up = [GiveUp(handle, "gone") for handle in sorted(board.gone)]
    take: list[str] = []
    unplaceable: list[str] = []
    for shares in _group_shares(board):
        if not shares.able:
            unplaceable += [seat.handle for seat in shares.places]
        own_seats = [seat for seat in shares.places if seat.holder == board.me]
        if board.me not in shares.able:
            why: Reason = "placement" if _is_open(board) else "role"
            successors = shares.successors(board.me, own_seats)
            give_up += [GiveUp(seat.handle, why, to) for seat, to in successors]
            continue
        given, room = shares.assigned()
        give_up += shares.shed(board.me, own_seats, room)
        take += [handle for handle, id in given.items() if id == board.me]
    return Moves(tuple(give_up), tuple(take), tuple(unplaceable))


def may_work(member: Member, demand: Demand) -> bool:
    """True if the node is not draining and meets the demand."""
    if not member.open or demand.node not in (ANYWHERE, member.id):
        return False
    if member.roles and demand.role not in member.roles:
        return False
    return all(member.labels.get(name) == value for name, value in demand.labels)


def why_not(member: Member, demand: Demand) -> str:
    """Explain why `may_work` is false. Return "" if it is true."""
    if may_work(member, demand):
        return ""
    if not member.open:
        return "it drains"
    if demand.node not in (ANYWHERE, member.id):
        return f"that is placed on {demand.node}"
    lacking = [
        f"{name}={value}" for name, value in demand.labels if member.labels.get(name) != value
    ]
    return f"it lacks {', '.join(lacking)}" if lacking else f"its roles leave out {demand.role}"


def _is_open(board: Board) -> bool:
    return any(member.id == board.me and member.open for member in board.members)


def _groups(places: Sequence[Place]) -> dict[Demand, list[Place]]:
    groups: dict[Demand, list[Place]] = {}
    for seat in sorted(places, key=lambda seat: seat.handle):
        groups.setdefault(seat.demand, []).append(seat)
    return groups


def _group_shares(board: Board) -> list[_Shares]:
    """Return the groups with their quotas, spreading the extra seats over the nodes."""
    totals = {member.id: 0 for member in board.members}
    groups = [
        _Shares([member.id for member in board.members if may_work(member, demand)], places)
        for demand, places in sorted(_groups(board.places).items())
    ]
    for shares in groups:
        shares.choose(totals)
    # Singletons sort last and move first: no message waits while a singleton moves.
    while sum(shares.even_out(totals) for shares in reversed(groups)):
        pass  # every round makes the totals more even, so the loop ends
    return groups


class _Shares:
    """The quotas of one group of seats on its eligible (`able`) nodes.

    Each node's quota is `_base`, and one more for the nodes in `_has_extra`. With 7 seats on 3
    nodes, the quotas are 3, 2 and 2. A node to which an operator has moved more seats has those as
    its quota.
    """

    def __init__(self, able: Sequence[str], places: Sequence[Place]) -> None:
        self.able = frozenset(able)
        self.places = places
        self._free = [seat for seat in places if not seat.holder]
        self._held = dict.fromkeys(able, 0)
        self._load = dict.fromkeys(able, 0)  # seats that a node holds or is being handed
        self._ordered = dict.fromkeys(able, 0)  # those of them that an operator has moved there
        self._has_extra: set[str] = set()
        for seat in places:
            target = "" if seat.waits else seat.preferred
            if seat.holder in self._held:
                self._held[seat.holder] += 1
            if (at := seat.holder or target) in self._held:
                self._load[at] += 1
                self._ordered[at] += seat.ordered and seat.preferred == at
        self._by_order: dict[str, int] = {}  # quotas that an operator's moves have fixed
        self._base, self._extra = self._base_and_extra()

    def _base_and_extra(self) -> tuple[int, int]:
        """Return the base quota and the number of nodes that get one extra seat.

        A node to which an operator moved more than its quota keeps them; the others share the rest.
        """
        rest = sorted(self.able)
        while rest:
            left = len(self.places) - sum(self._by_order.values())
            base, extra = divmod(left, len(rest))
            above = [self._ordered[id] - base for id in rest if self._ordered[id] > base]
            if len(above) <= extra and max(above, default=0) <= 1:
                return base, extra
            self._by_order |= {id: n for id, n in self._ordered.items() if id in rest and n > base}
            rest = [id for id in rest if id not in self._by_order]
        return 0, 0

    def choose(self, totals: dict[str, int]) -> None:
        """Choose the nodes that get an extra seat, and add this group's quotas to `totals`.

        Nodes that have such a seat already come first, and then those with the lowest totals.
        """

        def rank(id: str) -> tuple[bool, int, int, str]:
            return self._ordered[id] <= self._base, -self._load[id], totals[id], id

        even = [id for id in self._held if id not in self._by_order]
        self._has_extra = set(sorted(even, key=rank)[: self._extra])
        for id in self._held:
            totals[id] += self._quota(id)

    def even_out(self, totals: dict[str, int]) -> bool:
        """Move an extra seat from the highest total to the lowest, if that evens them out."""
        givers = [id for id in sorted(self._has_extra) if self._ordered[id] <= self._base]
        takers = sorted(self.able - self._has_extra - self._by_order.keys())
        if not givers or not takers:
            return False
        fullest = max(givers, key=lambda id: totals[id])
        emptiest = min(takers, key=lambda id: totals[id])
        if totals[fullest] < totals[emptiest] + 2:
            return False
        self._has_extra.remove(fullest)
        self._has_extra.add(emptiest)
        totals[fullest] -= 1
        totals[emptiest] += 1
        return True

    def _quota(self, id: str) -> int:
        return self._by_order.get(id, self._base + (id in self._has_extra))

    def assigned(self) -> tuple[dict[str, str], dict[str, int]]:
        """Return the node for each free seat, and the room that each node has left.

        A seat goes to its preferred node, or else to the node with the most room. If it has waited
        too long for its preferred node, other nodes with room come first.
        """
        room = {id: self._quota(id) - held for id, held in self._held.items()}
        given: dict[str, str] = {}
        for seat in sorted(self._free, key=lambda seat: not seat.ordered):
            is_reserved = seat.preferred in room and not seat.waits
            if (
                is_reserved
                and seat.preferred != seat.avoid
                and (seat.ordered or room[seat.preferred] > 0)
            ):
                given[seat.handle] = seat.preferred
                room[seat.preferred] -= 1
        for seat in self._free:
            if seat.handle not in given:
                # The best node has not failed to start this seat, has room, has not let the seat
                # wait, and then has the most room.
                late = seat.preferred if seat.waits else ""
                avoided = seat.avoid
                id = min(
                    room, key=lambda id: (id == avoided, room[id] <= 0, id == late, -room[id], id)
                )
                given[seat.handle] = id
                room[id] -= 1
        return given, room

    def successors(self, me: str, own_seats: Sequence[Place]) -> list[tuple[Place, str]]:
        """Pair each seat that this node may no longer work with its next owner, or "" if none.

        Owners are chosen round-robin among the nodes with room. If several nodes release seats at
        once, each takes its own stretch of that sequence, in the order of their ids.
        """
        room = self.assigned()[1] if self.able else {}
        round_robin = sorted((lap, id) for id, lacks in room.items() for lap in range(lacks))
        others = (seat.holder for seat in self.places if seat.holder not in self.able)
        # How many seats the nodes with lower ids release. A free seat has the holder "".
        before = sum("" < holder < me for holder in others)
        successors = [to for _, to in round_robin[before:]]
        successors += [""] * (len(own_seats) - len(successors))
        pairs = zip(own_seats, successors, strict=False)
        return [(seat, "" if to == seat.avoid else to) for seat, to in pairs]

    def shed(self, me: str, own_seats: Sequence[Place], room: Mapping[str, int]) -> list[GiveUp]:
        """Release the seats above this node's quota to nodes below theirs.

        Seats that were handed to this node are chosen after the others, and those that an operator
        has moved here last of all.
        """
        over = {id: max(0, held - self._quota(id)) for id, held in sorted(self._held.items())}
        # All nodes compute the same list `lacking`, and those with lower ids use its start.
        before = sum(count for id, count in over.items() if id < me)
        lacking = [id for id in sorted(room) for _ in range(max(0, room[id]))]
        successors = lacking[before : before + over[me]]
        if not successors:  # common case: avoid sorting thousands of seats
            return []

        def release_order(seat: Place) -> tuple[bool, bool, str]:
            handed_to_me = seat.preferred == me
            return handed_to_me and seat.ordered, handed_to_me, seat.handle

        moves: list[GiveUp] = []
        left = sorted(own_seats, key=release_order)
        for to in successors:
            seat = next((seat for seat in left if seat.avoid != to), None)
            if seat is not None:
                left.remove(seat)
                moves.append(GiveUp(seat.handle, "balance", to))
        return moves
