"""Shows how each HTTP request ends where `sys.monitoring` is not available (invariant O11).

A wrapper changes neither the arguments nor the result of its method.
"""

import functools
import inspect
import sys
from collections.abc import Callable
from typing import Any

from . import responses

# The methods of `responses.STATUS_READERS`, by their modules.
_READERS = [
    ("http.client", "HTTPResponse", "_read_status"),
    ("aiohttp.client_reqrep", "ClientResponse", "start"),
    *(
        (f"{package}.{flavor}.http{version}", f"{prefix}HTTP{version}Connection", method)
        for package in ("httpcore", "httpcore2")
        for version in ("11", "2")
        for flavor, prefix, method in (
            ("_sync", "", "handle_request"),
            ("_async", "Async", "handle_async_request"),
        )
    ),
]
_wrapped: dict[tuple[str, str, str], object] = {}


def wrap_imported() -> None:
    """Wrap the readers of the libraries that the program has imported so far."""
    for reader in _READERS:
        module, class_name, name = reader
        kind = getattr(sys.modules.get(module), class_name, None)
        method = getattr(kind, name, None)
        if method is None or reader in _wrapped:
            continue
        wrapper = _wrap(method)
        if _wrapped.setdefault(reader, wrapper) is wrapper:  # another thread may have won
            setattr(kind, name, wrapper)


def _wrap(method: Callable[..., Any]) -> Callable[..., Any]:
    def read(self: object, *args: Any, **kwargs: Any) -> Any:
        try:
            response = method(self, *args, **kwargs)
        except BaseException as error:
            responses.on_failure(sys._getframe(), error)
            raise
        responses.on_response(sys._getframe(), response)
        return response

    async def read_async(self: object, *args: Any, **kwargs: Any) -> Any:
        try:
            response = await method(self, *args, **kwargs)
        except BaseException as error:
            responses.on_failure(sys._getframe(), error)
            raise
        responses.on_response(sys._getframe(), response)
        return response

    return functools.wraps(method)(read_async if inspect.iscoroutinefunction(method) else read)
