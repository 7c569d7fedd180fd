"""The errors of node plugins. Source: pkg/volume/csi/csi_client.go, for those that leave a call's outcome open."""

from knode.node.errors import VolumeError

SHOWN_CHARS_MAX = 1 << 10
UNCERTAIN = frozenset(('Canceled', 'DeadlineExceeded', 'Unavailable', 'ResourceExhausted', 'Aborted'))


class CsiError(VolumeError):
    """A call has failed. The text has the form of Go's gRPC errors."""

    def __init__(self, code: str, text: str) -> None:
        super().__init__(f'rpc error: code = {code} desc = {text[:SHOWN_CHARS_MAX]}')
        self.code = code

    @property
    def is_final(self) -> bool:
        """Whether the plugin has refused the call. Otherwise it may have done the work, or may still be doing it."""
        return self.code not in UNCERTAIN


class AttachLimitError(VolumeError):
    """A volume cannot be attached, because the node has as many as its driver allows."""


class NotExpandable(VolumeError):
    """A driver does not expand volumes on the node."""
