"""An asyncio client for any Kubernetes, with informers, work queues and leader election. See `kctl help python-api`."""

from kclient.api import Client
from kclient.catchup import caught_up
from kclient.election import LeaderElector
from kclient.errors import (
    AlreadyExists,
    ApiError,
    BadRequest,
    ClientError,
    ConfigError,
    Conflict,
    Deposed,
    Expired,
    Forbidden,
    Invalid,
    MethodNotAllowed,
    NotFound,
    ServerFailed,
    Timeout,
    TooManyRequests,
    Unauthorized,
    Unavailable,
)
from kclient.events import EventRecorder
from kclient.incluster import in_cluster
from kclient.informer import Informer, InformerSet
from kclient.kubeconfig import ClientConfig
from kclient.kubeconfig import load as load_kubeconfig
from kclient.model import ObjectList, WatchEvent
from kclient.queue import WorkQueue
from kclient.retry import retry_on_conflict
from kcontrol.kinds import CRONJOBS, DAEMONSETS, JOBS, STATEFULSETS
from kcore.env import Env
from kcore.meta.gvk import (
    CONFIGMAPS,
    CRDS,
    DEPLOYMENTS,
    EVENTS,
    LEASES,
    NAMESPACES,
    NODES,
    PERSISTENTVOLUMECLAIMS,
    PERSISTENTVOLUMES,
    PODS,
    REPLICASETS,
    SECRETS,
    SERVICEACCOUNTS,
    SERVICES,
    Resource,
)
from kcore.meta.objects import (
    Obj,
    annotations_of,
    condition_is,
    deleting,
    get_path,
    key_of,
    labels_of,
    name_of,
    namespace_of,
    owner_ref,
    split_key,
)

__all__ = [
    'CONFIGMAPS', 'CRDS', 'CRONJOBS', 'DAEMONSETS', 'DEPLOYMENTS', 'EVENTS', 'JOBS', 'LEASES', 'NAMESPACES', 'NODES',
    'PERSISTENTVOLUMECLAIMS', 'PERSISTENTVOLUMES', 'PODS', 'REPLICASETS', 'SECRETS', 'SERVICEACCOUNTS', 'SERVICES',
    'STATEFULSETS', 'AlreadyExists', 'ApiError', 'BadRequest', 'Client', 'ClientConfig', 'ClientError', 'ConfigError',
    'Conflict', 'Deposed', 'Env', 'EventRecorder', 'Expired', 'Forbidden', 'Informer', 'InformerSet', 'Invalid',
    'LeaderElector', 'MethodNotAllowed', 'NotFound', 'Obj', 'ObjectList', 'Resource', 'ServerFailed', 'Timeout',
    'TooManyRequests', 'Unauthorized', 'Unavailable', 'WatchEvent', 'WorkQueue', 'annotations_of', 'caught_up',
    'condition_is', 'deleting', 'get_path', 'in_cluster', 'key_of', 'labels_of', 'load_kubeconfig', 'name_of',
    'namespace_of', 'owner_ref', 'retry_on_conflict', 'split_key',
]  # fmt: skip
