"""Pods and namespace labels for the tests of admission plugins."""

from typing import Any

CORE = '/api/v1/namespaces/default'
GOOD = {
    'allowPrivilegeEscalation': False,
    'capabilities': {'drop': ['ALL']},
    'runAsNonRoot': True,
    'seccompProfile': {'type': 'RuntimeDefault'},
}


def pod(name: str = 'p', *, security: Any = None, resources: Any = None, **spec: Any) -> dict[str, Any]:
    container = {'name': 'c', 'image': 'i'}
    if security is not None:
        container['securityContext'] = security
    if resources is not None:
        container['resources'] = resources
    return {'metadata': {'name': name}, 'spec': {'containers': [container], **spec}}


async def label(api: Any, **levels: str) -> None:
    labels = {f'pod-security.kubernetes.io/{k}': v for k, v in levels.items()}
    assert (await api.patch('/api/v1/namespaces/default', {'metadata': {'labels': labels}})).status == 200
    await api.get('/api/v1/namespaces/default')
