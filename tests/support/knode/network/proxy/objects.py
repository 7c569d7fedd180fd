"""Builds Services and EndpointSlices."""

from typing import Any

from knode.network.proxy.model import Frontend

IP = '127.96.0.5'
PORT = Frontend('TCP', '127.96.0.5', 80)


def service(**spec: Any) -> dict[str, Any]:
    ports = [{'name': 'web', 'port': 80, 'protocol': 'TCP', 'targetPort': 8080}]
    status = spec.pop('status', {})
    meta = {'name': 's', 'namespace': 'd', 'labels': spec.pop('labels', {})}
    return {'metadata': meta, 'spec': {'type': 'ClusterIP', 'clusterIP': IP, 'ports': ports, **spec}, 'status': status}


def endpoint(
    n: int,
    *,
    node: str = 'n1',
    ready: bool | None = True,
    serving: bool | None = None,
    ending: bool = False,
    **more: Any,
) -> dict[str, Any]:
    conditions = {'ready': ready, 'serving': ready if serving is None else serving, 'terminating': ending}
    return {'addresses': [f'127.64.{node[1:]}.{n}'], 'nodeName': node, 'conditions': conditions, **more}


def piece(*endpoints: dict[str, Any], name: str = 's-1', kind: str = 'IPv4', **port: Any) -> dict[str, Any]:
    ports = [{'name': 'web', 'port': 8080, 'protocol': 'TCP', **port}]
    return {'metadata': {'name': name}, 'addressType': kind, 'endpoints': [*endpoints], 'ports': ports}
