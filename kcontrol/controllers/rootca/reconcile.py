"""The root CA publisher: keeps the ConfigMap equal to the authority that our own kubeconfig trusts."""

from collections.abc import Iterable

from kclient.errors import AlreadyExists, ApiError, Forbidden
from kcontrol.controller import Ctx, Result, Watching, controller
from kcontrol.figures import ROOT_CA_SYNC_S, ROOT_CA_SYNCS
from kcore.meta.gvk import CONFIGMAPS, NAMESPACES
from kcore.meta.objects import Obj, annotations_of, deleting, namespace_of

NAME = 'kube-root-ca.crt'
ONLY = {CONFIGMAPS: f'metadata.name={NAME}'}
DESCRIPTION = 'kubernetes.io/description'
LOOK_AGAIN_S = 30.0
"""The interval at which the CA is read again. It may be replaced without any change of an object."""
TEXT = (
    'Contains a CA bundle that can be used to verify the kube-apiserver when using internal endpoints such as the '
    'internal service IP or kubernetes.default.svc. No other usage is guaranteed across distributions of Kubernetes '
    'clusters.'
)


def namespace_of_changed(_: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    obj = new if new is not None else old
    return (namespace_of(obj),) if obj is not None else ()


@controller('rootca', primary=NAMESPACES, watches=[Watching(CONFIGMAPS, namespace_of_changed)], only=ONLY)
async def reconcile(c: Ctx, key: str) -> Result | None:
    began = c.env.clock.monotonic()
    code = 500
    try:
        result = await _publish(c, key)
        code = 200
    except ApiError as e:
        code = e.code
        raise
    finally:
        c.figures.count(ROOT_CA_SYNCS, str(code))
        c.figures.observe(ROOT_CA_SYNC_S, c.env.clock.monotonic() - began, str(code))
    return result


async def _publish(c: Ctx, key: str) -> Result | None:
    ns = c.get(NAMESPACES, key)
    ca = c.client.config.ca_data
    if ns is None or deleting(ns) or ca is None:
        return None
    data = {'ca.crt': ca.decode('ascii')}
    held = c.get(CONFIGMAPS, f'{key}/{NAME}')
    if held is not None:
        if held.get('data') != data or not annotations_of(held).get(DESCRIPTION):
            gone = {k: None for k in held.get('data') or {} if k not in data}
            await c.patch(
                CONFIGMAPS, held, {'data': {**gone, **data}, 'metadata': {'annotations': {DESCRIPTION: TEXT}}}
            )
        return Result(LOOK_AGAIN_S, settle_s=0)
    meta = {'name': NAME, 'namespace': key, 'annotations': {DESCRIPTION: TEXT}}
    try:
        await c.client.create(CONFIGMAPS, {'metadata': meta, 'data': data})
    except AlreadyExists:
        return Result(LOOK_AGAIN_S, settle_s=0)
    except Forbidden as e:
        if not e.has_cause('NamespaceTerminating'):
            raise
        return None
    return Result(LOOK_AGAIN_S, settle_s=0)
