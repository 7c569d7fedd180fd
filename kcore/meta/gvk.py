"""Group, version, kind, resource: how Kubernetes names a type, and the built-in ones that components ask for."""

from dataclasses import dataclass, field

from kcore.meta import names


class BadNameError(ValueError):
    """A name that would make a URL path address something else than the named object."""


def checked_segment(name: str, what: str = 'resource name') -> str:
    """Returns `name` if it is one segment of a path. Raises BadNameError, with the text of client-go."""
    if not name:
        raise BadNameError(f'{what} may not be empty')
    complaints = names.path_segment(name)
    if complaints:
        raise BadNameError(f'invalid {what} "{name}": [{" ".join(complaints)}]')
    return name


@dataclass(frozen=True, slots=True)
class Resource:
    """One REST resource: enough to build its URLs and to fill in apiVersion and kind."""

    group: str
    """The API group; empty for the core group."""
    version: str
    plural: str
    kind: str
    namespaced: bool = True
    optional: bool = field(default=False, compare=False, repr=False)
    """A custom resource whose definition may be absent. Its informers are empty meanwhile."""
    api_version: str = field(init=False, compare=False, repr=False)
    qualified: str = field(init=False, compare=False, repr=False)
    """`deployments.apps`, `pods`: the form that error messages use."""

    def __post_init__(self) -> None:
        object.__setattr__(self, 'api_version', f'{self.group}/{self.version}' if self.group else self.version)
        object.__setattr__(self, 'qualified', f'{self.plural}.{self.group}' if self.group else self.plural)

    def path(self, namespace: str | None = None, name: str | None = None, subresource: str | None = None) -> str:
        """URL path, not yet quoted. Without `namespace` a namespaced resource is addressed across all namespaces.

        Only `name=None` means the collection. Raises BadNameError, also for an empty name.
        """
        parts = ['/apis', self.group, self.version] if self.group else ['/api', self.version]
        if self.namespaced and namespace:
            parts += ['namespaces', checked_segment(namespace, 'namespace')]
        parts.append(self.plural)
        if name is not None:
            parts.append(checked_segment(name))
        if subresource:
            parts.append(subresource)
        return '/'.join(parts)

    def object_path(self, namespace: str | None, name: str, subresource: str | None = None) -> str:
        """The path of one object. Unlike `path`, it never is that of the collection. Raises BadNameError."""
        return self.path(namespace, checked_segment(name), subresource)

    def __str__(self) -> str:
        return self.qualified


NAMESPACES = Resource('', 'v1', 'namespaces', 'Namespace', namespaced=False)
NODES = Resource('', 'v1', 'nodes', 'Node', namespaced=False)
PODS = Resource('', 'v1', 'pods', 'Pod')
EVENTS = Resource('', 'v1', 'events', 'Event')
CONFIGMAPS = Resource('', 'v1', 'configmaps', 'ConfigMap')
SECRETS = Resource('', 'v1', 'secrets', 'Secret')
SERVICES = Resource('', 'v1', 'services', 'Service')
SERVICEACCOUNTS = Resource('', 'v1', 'serviceaccounts', 'ServiceAccount')
ENDPOINTS = Resource('', 'v1', 'endpoints', 'Endpoints')
ENDPOINTSLICES = Resource('discovery.k8s.io', 'v1', 'endpointslices', 'EndpointSlice')
NETWORKPOLICIES = Resource('networking.k8s.io', 'v1', 'networkpolicies', 'NetworkPolicy')
PERSISTENTVOLUMES = Resource('', 'v1', 'persistentvolumes', 'PersistentVolume', namespaced=False)
PERSISTENTVOLUMECLAIMS = Resource('', 'v1', 'persistentvolumeclaims', 'PersistentVolumeClaim')
LEASES = Resource('coordination.k8s.io', 'v1', 'leases', 'Lease')
VOLUMEATTACHMENTS = Resource('storage.k8s.io', 'v1', 'volumeattachments', 'VolumeAttachment', namespaced=False)
CSIDRIVERS = Resource('storage.k8s.io', 'v1', 'csidrivers', 'CSIDriver', namespaced=False)
CSINODES = Resource('storage.k8s.io', 'v1', 'csinodes', 'CSINode', namespaced=False)
RUNTIMECLASSES = Resource('node.k8s.io', 'v1', 'runtimeclasses', 'RuntimeClass', namespaced=False)
SERVICECIDRS = Resource('networking.k8s.io', 'v1', 'servicecidrs', 'ServiceCIDR', namespaced=False)
VOLUMEATTRIBUTESCLASSES = Resource(
    'storage.k8s.io', 'v1', 'volumeattributesclasses', 'VolumeAttributesClass', namespaced=False
)
STORAGEVERSIONMIGRATIONS = Resource(
    'storagemigration.k8s.io', 'v1', 'storageversionmigrations', 'StorageVersionMigration', namespaced=False
)
CRDS = Resource('apiextensions.k8s.io', 'v1', 'customresourcedefinitions', 'CustomResourceDefinition', namespaced=False)
DEPLOYMENTS = Resource('apps', 'v1', 'deployments', 'Deployment')
REPLICASETS = Resource('apps', 'v1', 'replicasets', 'ReplicaSet')
