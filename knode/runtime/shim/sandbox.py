"""The interface of the two ways to give a process a container's files and user: `namespaced` and `traced`."""

from collections.abc import Mapping
from typing import Any, Protocol

Spec = Mapping[str, Any]
"""A driver's ContainerSpec as JSON."""


class StartError(Exception):
    """A container's process could not be started. The text is for `kubectl describe`."""


class ShimSandbox(Protocol):
    """The sandbox of one pod, or of one step of a build. `child.spawn` calls the methods in this order."""

    def enter(self, spec: Spec, *, beside: int, tty: bool, report: int) -> None:
        """Give the forked child the container's files. Raises OSError, MountError.

        beside:  the process descriptor of a running container to join; -1 for a container's first process.
        report:  a descriptor that has to stay open.
        """

    def become_user(self, spec: Spec, *, first: bool) -> dict[str, int]:
        """Give the child its user and capabilities. Returns descriptors for its parent. Raises OSError, LookupError."""

    def before_exec(self, spec: Spec, program: str) -> None:
        """Make the child's last checks of the program that it will run. Raises StartError."""

    def keep(self, spec: Spec, descriptors: Mapping[str, int]) -> None:
        """Store, in the parent, the descriptors of `become_user` that later processes need."""
