"""The values of Flask-Session."""

from typing import Any

import msgspec
from markupsafe import Markup

#: A MessagePack extension. Flask-Session cannot store `Markup`, but Flask's cookie sessions can,
#: so applications flash it.
MARKUP = 77


class MsgspecCodec:
    """Reads both formats, and writes the one that it has read."""

    def __init__(self, name: str) -> None:
        if name not in ("msgpack", "json"):
            raise ValueError(f"SESSION_SERIALIZATION_FORMAT is {name!r}: give msgpack or json")
        self._is_json = name == "json"

    def encode(self, data: dict[Any, Any]) -> bytes:
        if self._is_json:
            return msgspec.json.encode(data)
        return msgspec.msgpack.encode(data, enc_hook=_encode_markup)

    def decode(self, value: bytes) -> dict[Any, Any]:
        is_json = value.startswith(b"{")
        try:
            if is_json:
                data = msgspec.json.decode(value, type=dict)
            else:
                data = msgspec.msgpack.decode(value, type=dict, ext_hook=_decode_markup)
        except msgspec.DecodeError as error:
            raise ValueError(error) from error
        self._is_json = is_json
        return data


def _encode_markup(value: object) -> msgspec.msgpack.Ext:
    if not isinstance(value, Markup):
        raise TypeError(f"a session cannot hold an object of the class {type(value).__name__}")
    return msgspec.msgpack.Ext(MARKUP, value.encode())


def _decode_markup(code: int, data: memoryview) -> object:
    return Markup(str(data, "utf-8")) if code == MARKUP else msgspec.msgpack.Ext(code, bytes(data))
