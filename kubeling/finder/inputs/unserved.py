"""Leaves out the webhooks and APIs that another workload than the operator's would serve.

The pods of that workload are simulated, so the API server would get no answer from them.
"""

from collections.abc import Sequence

from kcore.meta.objects import Obj, get_path, name_of
from kubeling.finder.model import short, target_of


def leave_out(objects: list[Obj], operator: Obj) -> list[str]:
    """Remove such webhooks and APIServices from the objects. Returns remarks."""
    others = _services_of_others(objects, operator)
    remarks = []
    for obj in list(objects):
        name = short(target_of(obj))
        # The configuration itself stays, because an operator may write its certificate there.
        for webhook in list(obj.get('webhooks') or ()):
            if server := others.get(get_path(webhook, 'clientConfig.service.name')):
                obj['webhooks'].remove(webhook)
                remarks.append(f'Left out webhooks of {name}, because {server} runs no program here.')
        if obj['kind'] == 'APIService' and (server := others.get(get_path(obj, 'spec.service.name'))):
            objects.remove(obj)
            remarks.append(f'Left out {name}, because {server} runs no program here.')
        if server := others.get(get_path(obj, 'spec.conversion.webhook.clientConfig.service.name')):
            remarks.append(f'Use only the stored version of {name}: {server} converts it, and runs no program here.')
    if remarks:
        remarks.append('To test that program, search with its command and --deployment.')
    return list(dict.fromkeys(remarks))


def _services_of_others(objects: Sequence[Obj], operator: Obj) -> dict[str, str]:
    """For each Service that does not select the operator's pod, the workload that it selects."""
    services = [obj for obj in objects if obj['kind'] == 'Service' and not _selects(obj, operator)]
    return {
        name_of(service): short(target_of(obj)) for service in services for obj in objects if _selects(service, obj)
    }


def _selects(service: Obj, workload: Obj) -> bool:
    selector = get_path(service, 'spec.selector')
    labels = get_path(workload, 'spec.template.metadata.labels') or {}
    return bool(selector) and selector.items() <= labels.items()
