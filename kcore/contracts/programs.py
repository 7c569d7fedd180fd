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
"""The example's image. A node that refuses programs of the machine runs it as it runs a confined stand-in.

Whatever the pod makes of it, by a command or a variable, then gets no more than a container of any image.
"""
ALLOW_BY_FLAG = 'start the {component} with --machine-programs allow'
"""How the owner allows programs of the machine in a component that no `kctl` has started."""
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


def programs_by_default(stand_in_files: str, stand_in_writes: str) -> MachinePrograms:
    """The `--machine-programs` of a new local cluster or a node, if the owner has given none.

    A stand-in with the machine's files is a program of the machine, so an owner who asks for one allows these.
    """
    return 'allow' if has_unconfined_stand_ins(stand_in_files, stand_in_writes) else 'refuse'


def has_unconfined_stand_ins(stand_in_files: str, stand_in_writes: str) -> bool:
    """Whether these settings ask for stand-ins that see the machine's files."""
    return 'machine' in {stand_in_files, stand_in_writes}


def programs_refusal(refuser: str, remedy: str) -> str:
    """The end of the message for a refused program of the machine. refuser: `cluster` or `node`."""
    return f'this {refuser} runs no programs of the machine. Use a container image, or to allow them, {remedy}'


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
