"""The import path that `WatchStream` had in release 0.1.0."""

from kstore.client import WatchStream

__all__ = ['WatchStream']
