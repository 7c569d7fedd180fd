"""The error for a layer that cannot be unpacked."""

from __future__ import annotations


class LayerError(Exception):
    """The layer is damaged, hostile or too large."""
