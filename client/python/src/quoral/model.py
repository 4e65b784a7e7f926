"""What programs are given: key-values and changes."""

from __future__ import annotations

from typing import Any, Callable, Dict, Iterator, List, Mapping, NamedTuple, Optional, Union, overload

from ._checks import refuse

Text = Union[str, bytes]  # text is sent as UTF-8


def octets(text: Text) -> bytes:
    """Not `bytes(text)`, which makes five zeros of a 5."""
    try:
        return text.encode() if isinstance(text, str) else text if type(text) is bytes else bytes(memoryview(text))
    except (TypeError, UnicodeEncodeError):
        raise refuse("a key or value of type %s is neither bytes nor text for UTF-8" % type(text).__name__) from None


class KeyValue(NamedTuple):
    """A key of the store. `lease` is 0 if it has none."""

    key: bytes
    value: bytes
    create_revision: int = 0
    mod_revision: int = 0
    version: int = 0
    lease: int = 0

    @property
    def text(self) -> str:
        """The value as text."""
        return self.value.decode()


class Change(NamedTuple):
    """A key of a prefix has another value, or is gone."""

    key: bytes
    kv: Optional[KeyValue]  # None: it is deleted
    previous: Optional[KeyValue]  # None: it was not there
    revision: int  # of the whole prefix, with all changes of that revision
    time_ms: int  # when the cluster took it, since 1970; 0: not known, as of a snapshot
    reset: bool  # from a snapshot of another history: the first one, another cluster, a restored backup


class Snapshot(Mapping[bytes, bytes]):
    """A prefix at one revision, in the order of its keys. It never changes."""

    def __init__(self, kvs: Dict[bytes, KeyValue], revision: int):
        self._kvs = kvs
        self._sorted: Optional[List[bytes]] = None
        self.revision = revision

    def kv(self, key: Text) -> Optional[KeyValue]:
        """With its revisions and lease. None: there is no such key."""
        return self._kvs.get(octets(key))

    def kvs(self) -> List[KeyValue]:
        return [self._kvs[key] for key in self]

    def __getitem__(self, key: Text) -> bytes:
        return self._kvs[octets(key)].value

    def __contains__(self, key: object) -> bool:
        return isinstance(key, (str, bytes)) and octets(key) in self._kvs

    def __iter__(self) -> Iterator[bytes]:
        if self._sorted is None:
            self._sorted = sorted(self._kvs)
        return iter(self._sorted)

    def __len__(self) -> int:
        return len(self._kvs)

    @overload
    def get(self, key: Text) -> Optional[bytes]: ...

    @overload
    def get(self, key: Text, default: Any) -> Any: ...

    def get(self, key: Text, default: Any = None) -> Any:
        found = self.kv(key)
        return default if found is None else found.value

    def __repr__(self) -> str:
        return "Snapshot(%r, revision=%d)" % (dict(self.items()), self.revision)


Listener = Callable[..., None]
