"""The labels that a node may give itself. Source: k8s.io/kubelet pkg/apis/well_known_labels.go."""

KUBELET_LABELS = frozenset({
    'kubernetes.io/hostname', 'kubernetes.io/arch', 'kubernetes.io/os', 'beta.kubernetes.io/instance-type',
    'node.kubernetes.io/instance-type', 'failure-domain.beta.kubernetes.io/region',
    'failure-domain.beta.kubernetes.io/zone', 'topology.kubernetes.io/region', 'topology.kubernetes.io/zone',
    'beta.kubernetes.io/arch', 'beta.kubernetes.io/os',
})  # fmt: skip


def is_reserved_label(key: str) -> bool:
    """Whether a node may not set this label on itself.

    Workloads choose their nodes by such labels; a few that the node must report are allowed.
    """
    domain = f'.{key.partition("/")[0]}' if '/' in key else ''
    is_for_kubelets = key in KUBELET_LABELS or domain.endswith(('.kubelet.kubernetes.io', '.node.kubernetes.io'))
    return domain.endswith(('.kubernetes.io', '.k8s.io')) and not is_for_kubelets
