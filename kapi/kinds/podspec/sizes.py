"""Limits on a pod's size, which Kubernetes does not have. One thread schedules all pods, and one serves a node."""

from kapi.kinds.field import Field
from kapi.kinds.podspec.defaults import containers_of
from kapi.kinds.podspec.placement import pod_affinity_terms

CONTAINERS_MAX = 128
VOLUMES_MAX = 1_024
MOUNTS_MAX = 4_096
HOST_PORTS_MAX = 1_024
TERMS_MAX = 100


def check_sizes(spec: Field) -> None:
    given = spec.value
    containers = containers_of(given)
    mounts = 0
    ports = 0
    for container in containers:
        mounts += len(container.get('volumeMounts') or ())
        for port in container.get('ports') or ():
            ports += 'hostPort' in port
    terms = len([*pod_affinity_terms(spec['affinity'])]) if given.get('affinity') else 0
    for count, limit, what in (
        (len(containers), CONTAINERS_MAX, 'containers of all kinds'),
        (len(given.get('volumes') or ()), VOLUMES_MAX, 'volumes'),
        (mounts, MOUNTS_MAX, 'volume mounts'),
        (ports, HOST_PORTS_MAX, 'host ports'),
        (terms, TERMS_MAX, 'terms of pod affinity and anti-affinity'),
        (len(given.get('topologySpreadConstraints') or ()), TERMS_MAX, 'topology spread constraints'),
    ):
        if count > limit:
            spec.forbidden(f'the pod has {count} {what}, the limit is {limit}')
