"""The pickled dictionaries of Django's cache backends."""

import enum
import io
import pickle
from typing import Any

from .._session import logger

#: pymemcache unpickles only items with this flag. Redis clients see no flags.
PICKLE_FLAG = 1
#: Fixed, so that a newer Python writes nothing that an older one beside it cannot read.
PROTOCOL = 5


class PickleCodec:
    def encode(self, data: dict[Any, Any]) -> bytes:
        return pickle.dumps(data, PROTOCOL)

    def decode(self, value: bytes) -> dict[Any, Any]:
        try:
            data = pickle.loads(value)
        except Exception:
            data = _salvage(value)
        if not isinstance(data, dict):
            raise ValueError(f"the value is a {type(data).__name__}, not a dict")
        return data


def _salvage(value: bytes) -> dict[Any, Any]:
    """Leaves out the entries that need code which a release has removed, so that logins last."""
    try:
        items = list(_TolerantUnpickler(io.BytesIO(value)).load().items())
    except Exception as error:
        raise ValueError(f"the value is no pickled dict ({type(error).__name__})") from error
    data = {}
    for name, entry in items:
        try:
            pickle.dumps((name, entry), PROTOCOL)
        except Exception:
            logger.warning("session entry %r not decodable, so it is left out", name)
        else:
            data[name] = entry
    return data


class _Missing:
    """Stands in for a class or an object during unpickling, and cannot be pickled again."""

    def __init__(self, *_: object, **__: object) -> None:
        pass

    __setstate__ = __setitem__ = append = extend = __init__


# Pickling looks a class up by this name, and so fails for the class and for its objects.
_Missing.__qualname__ = "<missing>"


class _TolerantUnpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        try:
            found = super().find_class(module, name)
        except ImportError, AttributeError:
            return _Missing
        if not callable(found) or (isinstance(found, type) and not issubclass(found, enum.Enum)):
            return found

        # Such a call fails for a removed member of an enumeration, or a removed model.
        def call(*arguments: object) -> object:
            try:
                return found(*arguments)
            except Exception:
                return _Missing()

        return call
