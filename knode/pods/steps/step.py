"""One step of describing a container to its runtime driver.

A step gets the description as the steps before it have left it and returns it with its own part filled in, together
with notes about what this node does not honour. Notes become events of the pod once the description is complete.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from kcore.meta.objects import Obj
from knode.images.catalogue import Image
from knode.pods.model import ContainerKind
from knode.pods.state import PodState
from knode.runtime.driver import ContainerSpec


@dataclass(frozen=True, slots=True)
class Container:
    """A container of a pod that is to be started now."""

    spec: Obj
    """The container's entry in the pod spec."""
    kind: ContainerKind
    image: Image
    volume_images: Mapping[str, Image] = field(default_factory=dict)
    """The images of the `image` volumes that the container mounts, by volume name."""


@dataclass(frozen=True, slots=True)
class Note:
    """A remark of a step about what this node does not honour. It becomes an event of the pod."""

    reason: str
    message: str
    level: str = 'Warning'


Described = tuple[ContainerSpec, Sequence[Note]]


class Step(Protocol):
    """A function that fills in one part of a container's description."""

    async def __call__(self, state: PodState, container: Container, spec: ContainerSpec) -> Described:
        """Return the description with this step's part filled in. After an error the container waits and is retried.

        Raises:  ContainerConfigError when the pod or an object that it refers to has to change; other errors of
                 `NodeError` when this node cannot do what is asked; ClientError when the API cannot be asked.
        """
