"""The answer of the route `why`: runs the rules of the object's kind and adds the chains of causes."""

from collections.abc import Callable

from kapi.errors import NotFound, Unavailable
from kapi.history.changes import Change, Ref
from kapi.history.reader import PAST
from kapi.history.records import FOREVER, TOO_LARGE, micros, time_text
from kapi.why import claims, devices, generic, infrastructure, pods, refusals, routes, services, workloads
from kapi.why.chains import chains, deletion_chain
from kapi.why.findings import SEVERITIES, Finding, Findings, ago, listed
from kapi.why.inquiry import Inquiry
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, deleting, meta
from kcore.meta.times import parse_time

FINDINGS_MAX = 30
"""Further findings of one explanation are left out."""
RULES: dict[str, Callable[[Inquiry, Ref, Obj], Findings]] = {
    'pods': pods.pod,
    'nodes': infrastructure.node,
    'persistentvolumeclaims': claims.claim,
    'resourceclaims.resource.k8s.io': devices.claim,
    'poddisruptionbudgets.policy': infrastructure.budget,
    'services': services.service,
    'ingresses.networking.k8s.io': routes.ingress,
    'gateways.gateway.networking.k8s.io': routes.gateway,
    'httproutes.gateway.networking.k8s.io': routes.route,
    'grpcroutes.gateway.networking.k8s.io': routes.route,
    'tcproutes.gateway.networking.k8s.io': routes.route,
    'tlsroutes.gateway.networking.k8s.io': routes.route,
    'udproutes.gateway.networking.k8s.io': routes.route,
    'networkpolicies.networking.k8s.io': services.policy,
    'replicationcontrollers': workloads.workload,
    'replicasets.apps': workloads.workload,
    'deployments.apps': workloads.workload,
    'statefulsets.apps': workloads.workload,
    'daemonsets.apps': workloads.workload,
    'jobs.batch': workloads.job,
    'cronjobs.batch': workloads.cronjob,
    'horizontalpodautoscalers.autoscaling': workloads.autoscaler,
}


async def explain(reader: Inquiry, ref: Ref) -> Obj:
    """Explain an object that the user may get. Raises NotFound if nothing is known about it."""
    notes = reader.notes
    try:
        await reader.history.settle()
    except Unavailable as e:
        notes.append(f'Causes may be missing: {e}.')
    obj = await reader.get(ref)
    last = await reader.last_change(ref, bool) if obj is None else None
    found = _present(reader, ref, obj) if obj is not None else _absent(reader, ref, last)
    distinct = {(finding.ref, finding.message): finding async for finding in found}
    findings = sorted(distinct.values(), key=lambda finding: SEVERITIES.index(finding.severity))[:FINDINGS_MAX]
    if obj is None and not findings:
        raise NotFound.of(ref.resource, ref.name)
    known = obj or (last.new if last else {})
    missing = [finding.ref for finding in findings if finding.reason.startswith('Missing') and finding.ref != ref]
    causes = [chain for other in missing for chain in await deletion_chain(reader, other)]
    if known:
        causes += await chains(reader, ref, known, gone=obj is None)
        gaps = reader.history.gaps(micros(parse_time(meta(known)['creationTimestamp'])), FOREVER)
        notes += (f'Causes may be missing, because {gap.text()}.' for gap in gaps[-3:])
    last = last or await reader.last_change(ref, bool)
    if last is not None and last.is_unrecorded:
        notes.append(f'Causes may be missing, because {TOO_LARGE}.')
    if reader.denied:
        notes.append(f'This explanation may be incomplete, because you may not {listed(reader.denied)}.')
    worst = findings[0].severity if findings else 'info'
    state = 'ok' if worst == 'info' else worst
    return {
        'object': ref.json(),
        'state': 'gone' if obj is None else state,
        'summary': findings[0].message if findings else 'No problem was found.',
        'findings': [finding.json() for finding in findings],
        'chains': causes,
        'notes': notes,
    }


async def _present(reader: Inquiry, ref: Ref, obj: Obj) -> Findings:
    sources = [generic.deletion(reader, ref, obj)] if deleting(obj) else []
    if not deleting(obj) or ref.resource == PODS:
        sources.append(RULES.get(ref.resource.qualified, generic.reported)(reader, ref, obj))
    sources += [refusals.recent(reader, ref, obj), refusals.of_components(reader, ref, obj)]
    for source in (*sources, generic.fights(reader, ref)):
        async for finding in source:
            yield finding


async def _absent(reader: Inquiry, ref: Ref, last: Change | None) -> Findings:
    async for finding in refusals.recent(reader, ref, None):
        yield finding
    if last is not None:
        evicted = pods.eviction(ref, last.new) if ref.resource == PODS else None
        if evicted and await reader.may(ref, PAST):
            yield evicted
        dated = last.record.type == 'deleted' and last.record.note
        message = f'The {ref.resource.kind} was deleted {ago(reader, time_text(last.record.at) if dated else None)}.'
        yield Finding(ref, 'Deleted', message, (), [f'`kctl history {ref.args}` shows its past.'], 'info')
