"""HighwayHash with 64 bits, the checksum of nats-server's files.

The algorithm is that of Alakuijala, Cox and Wassenberg (arXiv:1612.06257). In Python it hashes only
a few megabytes a second, so `store_check.py` uses it for as little as it can.
"""

from operator import itemgetter
from struct import Struct
from typing import Final

type Lanes = tuple[int, ...]
type State = tuple[Lanes, Lanes, Lanes, Lanes]
"""The algorithm's vectors v0, v1, mul0 and mul1, each with four lanes of 64 bits."""

_MASK_32: Final = 2**32 - 1
_MASK_64: Final = 2**64 - 1
_PACKET: Final = Struct("<4Q")

_INITIAL_MUL0: Final = (
    0xDBE6D5D5FE4CCE2F,
    0xA4093822299F31D0,
    0x13198A2E03707344,
    0x243F6A8885A308D3,
)
_INITIAL_MUL1: Final = (
    0x3BD39E10CB0EF593,
    0xC0ACF169B5F18A8C,
    0xBE5466CF34E90C6C,
    0x452821E638D01377,
)

_ZIPPER: Final = (3, 12, 2, 5, 14, 1, 15, 0, 11, 4, 10, 13, 9, 6, 8, 7)
_shuffle: Final = itemgetter(*_ZIPPER, *(16 + index for index in _ZIPPER))


def highway_hash(key: bytes, data: bytes) -> bytes:
    """Return the 8 bytes of the hash. `key` has 32 bytes."""
    words = _PACKET.unpack(key)
    state: State = (
        tuple(one ^ word for one, word in zip(_INITIAL_MUL0, words, strict=True)),
        tuple(one ^ _halves_swapped(word) for one, word in zip(_INITIAL_MUL1, words, strict=True)),
        _INITIAL_MUL0,
        _INITIAL_MUL1,
    )
    whole = len(data) - len(data) % _PACKET.size
    for packet in _PACKET.iter_unpack(data[:whole]):
        state = _update(state, packet)
    if rest := data[whole:]:
        state = _update_with_rest(state, rest)
    for _ in range(4):
        a, b, c, d = state[0]
        state = _update(
            state, (_halves_swapped(c), _halves_swapped(d), _halves_swapped(a), _halves_swapped(b))
        )
    return (sum(lanes[0] for lanes in state) & _MASK_64).to_bytes(8, "little")


def _update(state: State, packet: Lanes) -> State:
    """Mix a packet of 32 bytes into the state."""
    v0, v1, mul0, mul1 = [], [], [], []
    for old_v0, old_v1, old_mul0, old_mul1, word in zip(*state, packet, strict=False):
        new_v1 = (old_v1 + old_mul0 + word) & _MASK_64
        new_v0 = (old_v0 + old_mul1) & _MASK_64
        mul0.append(old_mul0 ^ (new_v1 & _MASK_32) * (old_v0 >> 32))
        mul1.append(old_mul1 ^ (new_v0 & _MASK_32) * (new_v1 >> 32))
        v0.append(new_v0)
        v1.append(new_v1)
    merged_v0 = _add_zipped(v0, v1)
    return merged_v0, _add_zipped(v1, merged_v0), tuple(mul0), tuple(mul1)


def _add_zipped(to: Lanes | list[int], lanes: Lanes | list[int]) -> Lanes:
    """Reorder the bytes of `lanes` by _ZIPPER, and add the result to `to`, lane by lane."""
    a, b, c, d = _PACKET.unpack(bytes(_shuffle(_PACKET.pack(*lanes))))
    return (
        (to[0] + a) & _MASK_64,
        (to[1] + b) & _MASK_64,
        (to[2] + c) & _MASK_64,
        (to[3] + d) & _MASK_64,
    )


def _update_with_rest(state: State, rest: bytes) -> State:
    """Take the last 1 to 31 bytes. Their number goes into the state too."""
    size = len(rest)
    v0, v1, mul0, mul1 = state
    v0 = tuple((lane + (size << 32) + size) & _MASK_64 for lane in v0)
    v1 = tuple(_rotated(lane >> 32, size) << 32 | _rotated(lane & _MASK_32, size) for lane in v1)
    after_words = rest[size - size % 4 :]  # the 0 to 3 bytes after the last 32-bit word
    packet = bytearray(rest[: size - len(after_words)].ljust(_PACKET.size, b"\0"))
    if size >= 16:
        packet[28:] = rest[-4:]
    elif after_words:
        packet[16:19] = after_words[0], after_words[len(after_words) // 2], after_words[-1]
    return _update((v0, v1, mul0, mul1), _PACKET.unpack(packet))


def _halves_swapped(lane: int) -> int:
    return lane >> 32 | (lane & _MASK_32) << 32


def _rotated(half: int, bits: int) -> int:
    return (half << bits | half >> (32 - bits)) & _MASK_32
