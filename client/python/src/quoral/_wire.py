"""The subset of protobuf's wire format that the client needs, so that it depends on neither protobuf nor protoc."""

from __future__ import annotations

from typing import Dict, List, Tuple

VARINT, FIXED64, BYTES, FIXED32 = 0, 1, 2, 5
FIELD_MAX = 0x1FFFFFFF
VARINT_MAX = 10  # bytes


class Malformed(ValueError):
    """The bytes are not a valid protobuf message."""


def varint(value: int) -> bytes:
    value &= 0xFFFFFFFFFFFFFFFF  # negative numbers take ten bytes
    out = bytearray()
    while value >= 0x80:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


def padded_varint(value: int) -> bytes:
    """Encodes an unsigned number in VARINT_MAX bytes, so that it can replace another within a message."""
    return bytes([value >> shift & 0x7F | 0x80 for shift in range(0, 63, 7)] + [value >> 63])


def number(field: int, value: int) -> bytes:
    """Encodes an integer field. As in proto3, the value 0 is omitted."""
    return varint(field << 3) + varint(value) if value else b""


def delimited(field: int, value: bytes) -> bytes:
    return varint(field << 3 | BYTES) + varint(len(value)) + value


def signed(value: int) -> int:
    return value - (1 << 64) if value >> 63 else value


def _read_varint(data: bytes, at: int) -> Tuple[int, int]:
    value = shift = 0
    for at in range(at, min(at + 10, len(data))):
        byte = data[at]
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            if value >> 64:
                break
            return value, at + 1
        shift += 7
    raise Malformed("unterminated varint")


class Message:
    """A parsed message. A repeated integer field keeps its last value; a length-delimited field keeps all values."""

    __slots__ = ("numbers", "parts")

    def __init__(self, data: bytes):
        self.numbers: Dict[int, int] = {}
        self.parts: Dict[int, List[bytes]] = {}
        at, end = 0, len(data)
        while at < end:
            tag, at = (data[at], at + 1) if data[at] < 0x80 else _read_varint(data, at)
            field, kind = tag >> 3, tag & 7
            if not 0 < field <= FIELD_MAX:
                raise Malformed("invalid field number")
            if kind == VARINT:
                self.numbers[field], at = _read_varint(data, at)
            elif kind == BYTES:
                size, at = _read_varint(data, at)
                self.parts.setdefault(field, []).append(data[at:at + size])
                at += size
            elif kind in (FIXED64, FIXED32):
                at += 8 if kind == FIXED64 else 4
            else:
                raise Malformed("invalid wire type")
        if at != end:
            raise Malformed("truncated field")

    def number(self, field: int) -> int:
        return self.numbers.get(field, 0)

    def delimited(self, field: int) -> bytes:
        return self.parts[field][-1] if field in self.parts else b""

    def all(self, field: int) -> List[bytes]:
        return self.parts.get(field, [])
