"""The cases of grouped gaps that a node records for a pod. See `kcore.contracts.gaps`."""

from enum import Enum

from kcore.contracts.gaps import Gap


class GapCase(Enum):
    """A difference on which a pod can rely: its gap, and what the summary of a run says about it."""

    HOST_PROGRAM = Gap.LOCAL_IMAGES, 'Its image is a host program, which Kubernetes cannot run. Use a container image.'
    PULL_SKIPPED = (
        Gap.LOCAL_IMAGES,
        'A loaded image ran under the pull policy Always, with which a kubelet asks the registry. Use IfNotPresent.',
    )
    BINARY_VARIABLE = (
        Gap.POD_EXTRAS,
        'A variable is not UTF-8, which some kubelets and runtimes refuse. Check that its Secret is base64.',
    )
    PIDS_LIMIT = Gap.POD_EXTRAS, "It could exceed the node's --pod-pids-limit. That needs cgroups."
    CLAIM_REPEATED = Gap.VOLUMES, 'It has two volumes of one claim, so it would not start before 1.35. Mount one twice.'
    BELOW_IMAGE_VOLUME = (
        Gap.VOLUMES,
        'It found files below a VOLUME of its image, which containerd hides. Mount the volume at exactly that path.',
    )
    SHM_OVERFULL = Gap.VOLUMES, 'Its /dev/shm held more than 64 MiB. Mount an emptyDir with the medium Memory there.'
    MEMORY_VOLUME_OVERFULL = Gap.VOLUMES, 'An emptyDir in memory held more than its sizeLimit. Raise that limit.'
    SIBLINGS_VOLUME = (
        Gap.VOLUMES,
        "It found its claim's files on another node, which Kubernetes would not. Give the volume a nodeAffinity.",
    )
    SHARED_CLAIM = (
        Gap.BUILT_IN_FEATURES,
        'It has a ReadWriteMany claim of the built-in provisioner. Many refuse that mode.',
    )

    def __init__(self, gap: Gap, text: str) -> None:
        self.gap = gap
        self.text = text
