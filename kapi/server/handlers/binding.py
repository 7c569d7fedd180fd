"""`pods/binding` and `bindings`: the scheduler puts a pod on a node, once."""

import orjson

from kapi.errors import MODIFIED_MESSAGE, BadRequest, Conflict, InvalidObject
from kapi.registry.broken import errors_from_complaints
from kapi.registry.kind import Kind
from kapi.registry.metadata import check_uid
from kapi.registry.options import write_options
from kapi.registry.write import UpdateRules, WriteContext, draft_of
from kapi.server.context import Context, Reply
from kapi.server.decoding import read_object
from kapi.server.handlers.admit import mutate_new
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.gvk import PODS, Resource
from kcore.meta.objects import Obj, get_condition, set_condition, spec_of

BINDINGS = Kind(Resource('', 'v1', 'bindings', 'Binding'))


class _Assignment(UpdateRules):
    def draft(self, old: Obj) -> Obj:
        return draft_of(old, ('status',)) | {'spec': dict(old['spec'])}

    def default(self, kind: Kind, new: Obj, old: Obj) -> None:
        """Do nothing, because no field that a binding sets has defaults."""


async def bind(ctx: Context, kind: Kind) -> Reply:
    """Bind a pod to a node. Raises Conflict when the pod is bound already or being deleted."""
    options = write_options(ctx.info.query, 'CreateOptions', ctx.user_agent)
    binding = await read_object(ctx, kind, options, what=BINDINGS)
    attributes = await mutate_new(ctx, kind, BINDINGS, binding, options)
    name = ctx.info.name if ctx.info.subresource else binding['metadata'].get('name', '')
    target = binding.get('target') or {}
    if not name:
        raise BadRequest('name must be provided')
    if binding['metadata'].get('name') != name:
        raise BadRequest('name in URL does not match name in Binding object')
    if not target.get('name') or target.get('kind', 'Node') not in {'', 'Node'}:
        raise InvalidObject.single('Binding', '', 'target.name', 'Required value', 'FieldValueRequired')
    bad_name = names.dns_subdomain(target['name'])
    if bad_name and ctx.server.gates.is_enabled(ungated.BINDING_NODE_NAME_CHECKED):
        raise InvalidObject('Binding', '', name, errors_from_complaints('target.name', target['name'], bad_name))
    await ctx.server.admission.validate(attributes)
    pods = ctx.server.catalog.find('', 'v1', 'pods')
    assert pods is not None
    now = ctx.server.env.clock.wall()
    gates = ctx.server.gates
    copied = ('annotations', 'labels') if gates.is_enabled('PodTopologyLabelsAdmission') else ('annotations',)

    async def transform(pod: Obj) -> Obj:
        _check(pod, binding, name)
        (get_condition(pod, 'PodScheduled') or {}).pop('observedGeneration', None)  # upstream replaces the condition
        pod['spec']['nodeName'] = target['name']
        for field in copied:
            given = binding['metadata'].get(field)
            if given:
                pod['metadata'].setdefault(field, {}).update(given)
        set_condition(pod, 'PodScheduled', 'True', now)
        if gates.is_enabled('ClearingNominatedNodeNameAfterBinding'):
            pod['status'].pop('nominatedNodeName', None)
        return pod

    write = WriteContext(ctx.user, options, ctx.warnings, rules=_Assignment(), recorded=True, admitted=True)
    await ctx.server.registry.update(pods, ctx.info.namespace, name, transform, write)
    done = {'kind': 'Status', 'apiVersion': 'v1', 'metadata': {}, 'status': 'Success', 'code': 201}
    return Reply(orjson.dumps(done), 201)


def _check(pod: Obj, binding: Obj, name: str) -> None:
    meta = pod['metadata']
    given = binding['metadata']
    check_uid(PODS, binding, pod)
    if given.get('resourceVersion') not in {None, '', meta['resourceVersion']}:
        raise Conflict.of(PODS, name, MODIFIED_MESSAGE)
    if meta.get('deletionTimestamp'):
        raise Conflict.of(
            Resource('', 'v1', 'pods/binding', ''), name, f'pod {name} is being deleted, cannot be assigned to a host'
        )
    node = spec_of(pod).get('nodeName')
    if node:
        raise Conflict.of(
            Resource('', 'v1', 'pods/binding', ''), name, f'pod {name} is already assigned to node "{node}"'
        )
    if spec_of(pod).get('schedulingGates'):
        raise Conflict.of(
            Resource('', 'v1', 'pods/binding', ''), name, f'pod {name} has non-empty .spec.schedulingGates'
        )
