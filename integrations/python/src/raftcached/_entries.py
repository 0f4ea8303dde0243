"""A session's dictionary, and the rule for requests that overlap."""

from collections.abc import Iterator, Mapping, MutableMapping
from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    _Dict = dict[Any, Any]
else:

    class _Dict(MutableMapping, dict):
        """A `dict` whose `get`, `pop`, `items` and the like use the methods of its subclass."""


class Codec(Protocol):
    def encode(self, data: dict[Any, Any]) -> bytes: ...

    def decode(self, value: bytes) -> dict[Any, Any]:
        """Raises `ValueError` if `value` is no session."""


def is_cleared(data: Mapping[Any, Any], name: Any) -> bool:
    """Whether an entry has one of the states in which applications leave it at a logout."""
    return data.get(name) is None or data[name] is False


def differences(codec: Codec, old: dict[Any, Any], new: dict[Any, Any]) -> set[Any]:
    """Returns the names of changed entries. `==` would miss those of Django's models."""
    return (old.keys() ^ new.keys()) | {
        name
        for name in old.keys() & new.keys()
        if codec.encode({name: old[name]}) != codec.encode({name: new[name]})
    }


class Entries(_Dict):
    """A `dict` that records which entries a request uses."""

    def __init__(self, data: Mapping[Any, Any], base: bytes | None = None) -> None:
        dict.__init__(self, data)
        #: The stored value from which the entries derive. Without one, they replace any value.
        self.base = base
        self._used: set[Any] = set()
        self._written: set[Any] = set()
        self._has_used_all = False

    def __getitem__(self, name: Any) -> Any:
        self._note_use(name)
        return dict.__getitem__(self, name)

    def __setitem__(self, name: Any, value: Any) -> None:
        self._note_write(name)
        dict.__setitem__(self, name, value)

    def __delitem__(self, name: Any) -> None:
        self._note_write(name)
        dict.__delitem__(self, name)

    def __iter__(self) -> Iterator[Any]:
        self._note_use()
        return dict.__iter__(self)

    def __len__(self) -> int:
        self._note_use()
        return dict.__len__(self)

    def __reduce__(self) -> tuple[Any, ...]:
        return dict, (dict(self),)

    def peek(self) -> dict[Any, Any]:
        """Returns the entries without recording a use."""
        return dict(dict.items(self))

    def is_changed(self, codec: Codec) -> bool:
        if self.base is None:
            return True
        data = self.peek()
        return codec.encode(data) != self.base and bool(
            differences(codec, codec.decode(self.base), data)
        )

    def note_stored(self, value: bytes) -> None:
        self.base = value
        self._written.clear()

    def rebase(self, codec: Codec, value: bytes) -> None:
        """Adopts the changes that other requests have stored as `value`, as far as that is safe.

        If this request has used none of the changed entries, it would have done the same after
        those requests, so all changes are adopted. Otherwise a mixture could pair one request's
        user with another's passed second factor. Then this request's entries win, except that
        cleared entries stay cleared unless it has assigned them, so that a logout stays in force.
        """
        if self.base is None or value == self.base:
            return
        theirs = codec.decode(value)
        adopted = differences(codec, codec.decode(self.base), theirs)
        if self._has_used_all or adopted & self._used:
            adopted = {name for name in adopted - self._written if is_cleared(theirs, name)}
        for name in adopted:
            if name in theirs:
                dict.__setitem__(self, name, theirs[name])
            else:
                dict.pop(self, name, None)
        self.base = value

    def _note_use(self, *names: Any) -> None:
        """No names mean all entries, including the absence of others."""
        self._used.update(names)
        self._has_used_all |= not names

    def _note_write(self, name: Any) -> None:
        self._note_use(name)
        self._written.add(name)
