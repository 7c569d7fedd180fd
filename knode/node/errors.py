"""The errors of the node agent. All derive from `NodeError`, and users see them in pods' events and statuses."""

import os
from collections.abc import Sequence


def os_text(e: OSError) -> str:
    """Format an OSError as other runtimes do: `/path: permission denied`."""
    text = os.strerror(e.errno).lower() if e.errno else str(e)
    if e.errno and str(e.strerror).endswith(f': {os.strerror(e.errno)}'):  # the text begins with the call that failed
        text = f'{str(e.strerror).rpartition(": ")[0]}: {text}'
    return f'{e.filename}: {text}' if e.filename else text


class NodeError(Exception):
    """Base of the node agent's own errors; the text is for people."""


class ShimError(NodeError):
    """A shim refused an operation, or is gone."""


class ShimGone(ShimError):
    """The connection to the shim ended: its containers are dead or orphaned."""


class ImageError(NodeError):
    """An image that this node cannot provide."""


class RegistryUnreachable(ImageError):
    """No connection to a registry could be made."""


class RegistryRefused(ImageError):
    """A registry answered with an error, or with something other than what was requested."""

    def __init__(self, message: str, *, status: int = 0, retry_after_s: float = 0.0) -> None:
        """status: the HTTP status; 0 for a malformed answer. retry_after_s: the pause that the registry asks for."""
        super().__init__(message)
        self.status = status
        self.retry_after_s = retry_after_s

    def within(self, what: str) -> RegistryRefused:
        """The same error with `what` before its message."""
        return RegistryRefused(f'{what}{self}', status=self.status, retry_after_s=self.retry_after_s)


class ImageGcFailed(NodeError):
    """Unused images could not be removed, or not enough of them."""


class InvalidImageName(ImageError):
    """The image name is not a valid reference."""


class ContainerConfigError(NodeError):
    """A container cannot be described: a missing ConfigMap or Secret, a broken reference."""


class SecurityLevelUnknown(ContainerConfigError):
    """A container waits until the API has told the Pod Security level of its namespace."""


class RunError(NodeError):
    """A container cannot be started as its spec demands (unsupported user, capability)."""


class ProbeError(NodeError):
    """A probe could not be run, so its result is unknown."""


class NoAddress(NodeError):
    """The node's podCIDR is used up, or not given yet."""


class NetworkError(NodeError):
    """A pod's own network cannot be set up, or the pod cannot be reached in it."""


class VolumeError(NodeError):
    """A volume cannot be set up."""


class ClaimError(VolumeError):
    """A volume's claim or its PersistentVolume is missing, or not ready yet."""


class VolumeAffinityError(VolumeError):
    """A PersistentVolume belongs to other nodes. The text is the volume's name."""


class DeviceError(NodeError):
    """A pod may not use one of its ResourceClaims, or its devices cannot be prepared."""


class NotFoundError(NodeError):
    """A request to the node's server names a pod or container that is not here. HTTP 404."""


class BadRequestError(NodeError):
    """A request to the node's server that cannot be served. HTTP 400."""


class ProtocolRefused(NodeError):
    """The client offers no streaming protocol that this server supports. HTTP 403."""

    def __init__(self, message: str, headers: Sequence[tuple[str, str]]) -> None:
        """headers: response headers that list the supported protocols."""
        super().__init__(message)
        self.headers = headers
