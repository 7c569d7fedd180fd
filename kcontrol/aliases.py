"""kube-controller-manager's names of controllers, which `--controllers` takes beside ours.

Source: kubernetes cmd/kube-controller-manager/names, and the aliases in its help.
"""

_CANONICAL: dict[str, tuple[str, ...]] = {
    'certificatesigningrequest-approving': ('csrapproving',),
    'certificatesigningrequest-cleaner': ('csrcleaner',),
    'certificatesigningrequest-signing': ('csrsigning',),
    'cloud-node-lifecycle': (),
    'device-taint-eviction': ('devicetainteviction', 'devicetaintrule'),
    'disruption': ('disruption', 'stalepoddisruption'),
    'endpointslice-mirroring': ('endpointslicemirroring',),
    'ephemeral-volume': ('ephemeralvolume',),
    'garbage-collector': ('gc',),
    'horizontal-pod-autoscaler': ('horizontalpodautoscaler',),
    'job': ('job', 'job-orphans'),
    'kube-apiserver-serving-clustertrustbundle-publisher': ('trustbundlepublisher',),
    'node-ipam': ('nodeipam',),
    'node-lifecycle': ('nodelifecycle',),
    'node-route': (),
    'persistentvolume-attach-detach': ('attachdetach',),
    'persistentvolume-binder': ('persistentvolumebinder', 'persistentvolumeclaimbinder'),
    'persistentvolume-expander': ('persistentvolumeexpander',),
    'persistentvolume-protection': ('pvprotection',),
    'persistentvolumeclaim-protection': ('pvcprotection',),
    'pod-garbage-collector': ('podgc',),
    'podcertificaterequest-cleaner': ('podcertificatecleaner',),
    'resourceclaim': ('resourceclaim', 'resourceclaimrelease'),
    'root-ca-certificate-publisher': ('rootca',),
    'selinux-warning': (),
    'service-cidr': ('servicecidr',),
    'service-lb': ('loadbalancer',),
    'storage-version-migrator': ('storageversionmigrator',),
    'storageversion-garbage-collector': (),
    'taint-eviction': ('tainteviction',),
    'ttl-after-finished': (),
    'volumeattributesclass-protection': ('vacprotection',),
}
"""The Kubeling controllers behind each upstream name (without `-controller`) that differs from theirs."""
_EARLIER = {
    'bootstrapsigner': 'bootstrap-signer',
    'cloud-node-lifecycle': 'cloud-node-lifecycle',
    'endpoint': 'endpoints',
    'ephemeral-volume': 'ephemeral-volume',
    'garbagecollector': 'garbage-collector',
    'horizontalpodautoscaling': 'horizontal-pod-autoscaler',
    'legacy-service-account-token-cleaner': 'legacy-serviceaccount-token-cleaner',
    'persistentvolume-binder': 'persistentvolume-binder',
    'persistentvolume-expander': 'persistentvolume-expander',
    'pv-protection': 'persistentvolume-protection',
    'pvc-protection': 'persistentvolumeclaim-protection',
    'resource-claim-controller': 'resourceclaim',
    'root-ca-cert-publisher': 'root-ca-certificate-publisher',
    'route': 'node-route',
    'service': 'service-lb',
    'storage-version-gc': 'storageversion-garbage-collector',
    'tokencleaner': 'token-cleaner',
    'ttl-after-finished': 'ttl-after-finished',
}
"""Upstream's older aliases that are not Kubeling's names, each with its canonical name without `-controller`."""


def ours(name: str) -> tuple[str, ...]:
    """The Kubeling controllers that an upstream name stands for; none if no separate controller does that work."""
    if name not in _EARLIER and not name.endswith('-controller'):
        return (name,)
    canonical = _EARLIER.get(name, name.removesuffix('-controller'))
    return _CANONICAL.get(canonical, (canonical,))
