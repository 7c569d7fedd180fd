"""`kctl create namespace`, `quota`, `priorityclass` and `poddisruptionbudget`.

Source: kubectl pkg/cmd/create/create_quota.go, create_priorityclass.go, create_pdb.go.
"""

import re

import click

from kclient.blocking.errors import CommandError
from kcore.meta.gvk import NAMESPACES, Resource
from kcore.meta.objects import Obj
from kctl.verbs.create.form import Request, form
from kctl.verbs.lib import values


@form('namespace', NAMESPACES)
def namespace(request: Request) -> Obj:
    """Create a namespace."""
    return {'spec': {}, 'status': {}}


@form('quota', Resource('', 'v1', 'resourcequotas', 'ResourceQuota'))
@click.option('--hard', default='', help='The limits, such as cpu=2,pods=10.')
@click.option('--scopes', default='', help='The scopes, such as BestEffort.')
def quota(request: Request) -> Obj:
    """Create a ResourceQuota: `create quota team --hard=cpu=2,pods=10`."""
    scopes = request.options['scopes'].split(',') if request.options['scopes'] else []
    if '' in scopes:
        raise CommandError('invalid resource quota scope ""')
    return {'spec': values.given({'hard': values.quantities(request.options['hard']), 'scopes': scopes}), 'status': {}}


@form('priorityclass', Resource('scheduling.k8s.io', 'v1', 'priorityclasses', 'PriorityClass', namespaced=False))
@click.option('--value', type=int, default=0, help='The priority.')
@click.option('--global-default', is_flag=True, help='Give it to the pods that name no class.')
@click.option('--description', default='', help='When the class should be used.')
@click.option('--preemption-policy', default='PreemptLowerPriority', help='PreemptLowerPriority or Never.')
def priorityclass(request: Request) -> Obj:
    """Create a PriorityClass: `create priorityclass high --value=1000`."""
    options = request.options
    optional = values.given({'globalDefault': options['global_default'], 'description': options['description']})
    return {'value': options['value'], 'preemptionPolicy': options['preemption_policy'], **optional}


@form('poddisruptionbudget', Resource('policy', 'v1', 'poddisruptionbudgets', 'PodDisruptionBudget'))
@click.option('--selector', default='', help='Label selector of the pods.')
@click.option('--min-available', default='', help='A number of pods, or a percentage.')
@click.option('--max-unavailable', default='', help='A number of pods, or a percentage.')
def budget(request: Request) -> Obj:
    """Create a PodDisruptionBudget: `create pdb web --selector=app=web --min-available=1`."""
    options = request.options
    least = options['min_available']
    most = options['max_unavailable']
    if not options['selector']:
        raise CommandError('a selector must be specified')
    if least and most:
        raise CommandError('min-available and max-unavailable cannot be both specified')
    if not (least or most):
        raise CommandError('one of min-available or max-unavailable must be specified')
    if not re.fullmatch('[0-9]+%?', least or most):
        raise CommandError(f'invalid format specified for {"min-available" if least else "max-unavailable"}')
    amount = {'minAvailable' if least else 'maxUnavailable': values.int_or_string(least or most)}
    status = dict.fromkeys(('currentHealthy', 'desiredHealthy', 'disruptionsAllowed', 'expectedPods'), 0)
    return {'spec': {'selector': values.label_selector(options['selector']), **amount}, 'status': status}


COMMANDS = (namespace, quota, priorityclass, budget)
