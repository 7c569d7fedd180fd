"""The error for a layer that cannot be unpacked."""


class LayerError(Exception):
    """The layer is damaged, hostile or too large."""
