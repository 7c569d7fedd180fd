"""Why a node runs no images in namespaces. The trial of a sandbox imports it, so it needs only the standard library."""

from enum import Enum
from typing import NamedTuple


class RefusalCause(Enum):
    """Each value is the message, with a place for the detail."""

    NO_REGISTRY = 'its settings name no registry'
    NO_USER_NAMESPACE = 'the kernel gives user {} no user namespace'
    NO_POD = 'no container starts in namespaces: {}'
    NO_OWN_ROOT = 'a container cannot have its own root: {}'
    NO_OVERLAY = 'overlayfs does not work in {}'


class ImageRefusal(NamedTuple):
    """A cause, which decides the remedy, and its detail for the message."""

    cause: RefusalCause
    detail: str = ''

    def __str__(self) -> str:
        return self.cause.value.format(self.detail)
