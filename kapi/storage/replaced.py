"""The error for a store that has gone back.

It is not in `base`, because an API server of an earlier release has loaded that module before it imports a driver.
"""

from __future__ import annotations

from kapi.storage.base import StorageError


class Replaced(StorageError):
    """The store no longer continues what this client has read: it went back, was replaced, or its members differ.

    An API server exits, and loads the objects at its next start.
    """
