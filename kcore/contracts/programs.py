"""The rules for a pod's access to its node's machine, on which the API server and the node agent must agree."""

from typing import Literal

from kcore.meta.objects import Obj, labels_of

STAND_IN = 'catalogue://'
"""The beginning of a stand-in's image id, which a container's status shows."""
STAND_INS_ANNOTATION = 'kubeling.dev/stand-ins'
"""With the value `true`, this annotation of a Node puts the catalogue before its other image sources."""
StandInFiles = Literal['own', 'machine']
StandInWrites = Literal['layer', 'machine']
MachinePrograms = Literal['allow', 'refuse']
SCHEMES = ('host:', 'py://', 'venv:')
HELLO = 'py://knode.images.hello:main'
"""The example's image. It is part of Kubeling, so a node can run it without the machine's files, as a stand-in."""
POD_NETWORK_ANNOTATION = 'kubeling.dev/network'
"""Annotation by which a pod overrides the node's `--pod-network`."""
ENFORCE_LABEL = 'pod-security.kubernetes.io/enforce'
POD_SECURITY_HEADER = 'Kubeling-Pod-Security'
"""In the answer to a GET of a Namespace: the level that it enforces, then each exempt runtime class, after a blank.

Only a server with a PodSecurityConfiguration sends it. Otherwise the label decides.
"""


def labelled_level(namespace: Obj) -> str:
    """The Pod Security level that a namespace's label names."""
    return labels_of(namespace).get(ENFORCE_LABEL) or 'privileged'


def is_machine_program(image: str) -> bool:
    return image.startswith(SCHEMES)


def is_stand_in(image_id: str) -> bool:
    """Whether a container with this image id runs a stand-in."""
    return image_id.startswith(STAND_IN)


def stand_in_hint(image: str) -> str:
    """The sentence for an error that the stand-in of this image can explain."""
    return (
        f'The container runs a stand-in, which has none of the files of image "{image}". '
        "The pod's event ImageStandIn says why"
    )


def needs_machine(image: str) -> bool:
    """Whether the image is a program of the machine, which `--machine-programs refuse` refuses."""
    return is_machine_program(image) and image != HELLO
