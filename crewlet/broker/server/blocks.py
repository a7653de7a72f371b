"""Finds the damaged records in a block file of nats-server 2.15, and the byte that has changed.

A stream's messages are in blocks of up to 8 MiB, one record after the other:

    length (4)  sequence (8)  time (8)  subject's length (2)  subject
    [headers' length (4)  headers]  body  checksum (8)

Numbers are little-endian, and the top bit of the length says that there are headers. The checksum
covers none of the three lengths. This module does no I/O.
"""

import hashlib
import re
import zlib
from collections.abc import Iterator
from struct import Struct
from typing import Final

from crewlet.broker.server.highway_hash import highway_hash

_HEAD: Final = Struct("<IQQH")
"""The length, sequence, time and subject's length. Its bytes 4 to 19 are in the checksum."""

# Flags in the top bits of the length and of the sequence. `% FLAG` clears the highest bit.
_HAS_HEADERS: Final = 2**31
_ERASED: Final = 2**63
_TOMBSTONE: Final = 2**62

_CHECKSUM_BYTES: Final = 8
_SECTOR_BYTES: Final = 512

_MAX_SUBJECT_BYTES: Final = 1000

# The lookup table of CRC-32, and its inverse: each entry has a different top byte.
_CRC_STEPS: Final = [zlib.crc32(bytes([byte]), 2**32 - 1) ^ (2**32 - 1) for byte in range(256)]
_BYTE_OF_STEP: Final = {step >> 24: byte for byte, step in enumerate(_CRC_STEPS)}


def checksum(name: str, data: bytes) -> bytes:
    """The server's checksum of `data`, which belongs to the stream or block `name`."""
    return highway_hash(hashlib.sha256(name.encode()).digest(), data)


def single_changes(data: bytes, crc: int, start: int = 0) -> Iterator[tuple[int, int]]:
    """Yield each offset from `start` on, with a byte for it, that gives `data` this CRC-32.

    A CRC is linear, so the difference of two CRCs is the CRC of the difference. Run backwards, it
    is a single step of the table at the place of a single changed byte. In a file of megabytes
    that also happens by chance, so the caller must confirm the change.
    """
    difference = zlib.crc32(data) ^ crc
    for offset in range(len(data) - 1, start - 1, -1) if difference else ():
        byte = _BYTE_OF_STEP[difference >> 24]
        difference ^= _CRC_STEPS[byte]
        if not difference:
            yield offset, data[offset] ^ byte
        difference = difference << 8 | byte


def is_in_index(subject: str, index: bytes) -> bool:
    """Whether a stream's `index.db` lists the subject. There its length precedes it as a varint."""
    size = len(subject)
    length = bytes([size]) if size < 128 else bytes([size % 128 + 128, size // 128])
    return length + subject.encode() in index


class Block:
    """The bytes of one block. `name` is the stream's name and the block's number, as `EVENTS-1`."""

    def __init__(self, name: str, data: bytes) -> None:
        self.name = name
        self.data = data

    def end_of(self, start: int, *, trusted: int = 0) -> int | None:
        """Return the end of the record at `start`, or None if it is not whole.

        A record that lies within the first `trusted` bytes is not hashed.
        """
        if len(self.data) - start < _HEAD.size + _CHECKSUM_BYTES:
            return None
        end: int = start + _HEAD.unpack_from(self.data, start)[0] % _HAS_HEADERS
        if not start + _HEAD.size + _CHECKSUM_BYTES <= end <= len(self.data):
            return None
        return end if end <= trusted or self._has_checksum(start, end) else None

    def next_whole(self, start: int) -> int:
        """Return the start of the first whole record after `start`, or else the block's size."""
        later = range(start + 1, len(self.data))
        return next((one for one in later if self.end_of(one) is not None), len(self.data))

    def is_torn(self, start: int) -> bool:
        """Whether the rest of the block is a write that a crash has cut, and so never confirmed.

        Such a write is too short, or has sectors of zeros. A record whose length has changed looks
        too short as well, but its checksum is at the end of the block.
        """
        data = self.data
        if len(data) - start < _HEAD.size + _CHECKSUM_BYTES:
            return True
        last_sector = max(start, (len(data) - 1) // _SECTOR_BYTES * _SECTOR_BYTES)
        if not any(data[last_sector:]) or bytes(_SECTOR_BYTES) in data[start:]:
            return True
        is_short = start + _HEAD.unpack_from(data, start)[0] % _HAS_HEADERS > len(data)
        return is_short and not self._has_checksum(start, len(data))

    def repaired(self, start: int, size: int, crc: int) -> Block | None:
        """Return the block with its record at `start` made whole by changing one byte, or None.

        The block's first `size` bytes once had this CRC-32.
        """
        for offset, byte in single_changes(self.data[:size], crc, start):
            data = self.data[:offset] + bytes([byte]) + self.data[offset + 1 :]
            if (block := Block(self.name, data)).end_of(start) is not None:
                return block
        return None

    def blanked(self, start: int, end: int) -> Block | None:
        """Return the block with a whole record from `start` to `end`, whose body no reader decodes.

        It keeps the damaged record's subject and sequence. None if its head does not fit its place.
        """
        length, sequence, time, subject_length = _HEAD.unpack_from(self.data, start)
        body = start + _HEAD.size + subject_length
        if length % _HAS_HEADERS != end - start or body >= end - _CHECKSUM_BYTES:
            return None
        before = max(self._sequences(0, start), default=0)
        after = min(self._sequences(end, len(self.data)), default=before + 2)
        if not before < sequence < after:
            return None
        head = _HEAD.pack(end - start, sequence, time, subject_length)
        # The byte 0xC1 is invalid in both UTF-8 and MessagePack.
        rest = self.data[start + _HEAD.size : body] + b"\xc1" * (end - _CHECKSUM_BYTES - body)
        record = head + rest + checksum(self.name, head[4:20] + rest)
        return Block(self.name, self.data[:start] + record + self.data[end:])

    def subject_at(self, start: int) -> str:
        """The subject of the record at `start`, as far as it is readable. It may be wrong."""
        head = self.data[start : start + _HEAD.size].ljust(_HEAD.size, b"\0")
        first = start + _HEAD.size
        subject = self.data[first : first + min(_HEAD.unpack(head)[3], _MAX_SUBJECT_BYTES)]
        # If the length is wrong, the body follows. It may be a secret, and is not shown.
        matched = re.fullmatch(rb"[\w$.=/:-]+", subject)
        return matched[0].decode() if matched and b"." in subject else ""

    def _sequences(self, start: int, stop: int) -> Iterator[int]:
        """Yield the messages' sequences. A tombstone has that of the message which it deletes."""
        while start < stop and (end := self.end_of(start, trusted=stop)) is not None:
            if not (sequence := _HEAD.unpack_from(self.data, start)[1]) & _TOMBSTONE:
                yield sequence % _ERASED
            start = end

    def _has_checksum(self, start: int, end: int) -> bool:
        data = self.data
        length, _, _, subject_length = _HEAD.unpack_from(data, start)
        body = subject_end = start + _HEAD.size + subject_length
        body_end = end - _CHECKSUM_BYTES
        if length >= _HAS_HEADERS:
            body += 4
            headers_end = body + int.from_bytes(data[subject_end:body], "little")
            if headers_end > body_end or not data.endswith(b"\r\n\r\n", body, headers_end):
                return False
        if body > body_end:
            return False
        covered = data[start + 4 : start + 20] + data[start + _HEAD.size : subject_end]
        return checksum(self.name, covered + data[body:body_end]) == data[body_end:end]
