"""Pods from seeds: volumes, mounts, users, probes, hooks and restart policies, deleted at some stage of their life."""

from random import Random

from kcore.meta.objects import Obj
from tests.twin.pods.scenario import PROBES, Scenario, build

MODES = (0o644, 0o400, 0o440, 0o755)
PATHS = ('/m', '/m/inner', '/data', '/data/a/b', '/app', '/current/conf', '/var/run/app', '/home/app/.cache', '/tmp')
IMAGES = ('plain:1', 'plain:1', 'configured:1', 'named-user:1', 'numeric-user:1', 'user-and-group:1')
POD_SECURITY = {'runAsUser': (1000, 4321), 'fsGroup': (50, 2000), 'supplementalGroups': ([7], [50, 3000])}
SECURITY = {
    'runAsUser': (0, 1000, 4321),
    'runAsGroup': (0, 3000),
    'readOnlyRootFilesystem': (True,),
    'allowPrivilegeEscalation': (False,),
    'seccompProfile': ({'type': 'RuntimeDefault'},),
    'capabilities': ({'drop': ['ALL']}, {'drop': ['ALL'], 'add': ['CHOWN']}, {'drop': ['DAC_OVERRIDE']}),
}
PASSES = {'exec': {'command': ['true']}}
FAILS = {'exec': {'command': ['false']}}
HOOKS = {
    'postStart': (PASSES, {'sleep': {'seconds': 1}}),
    'preStop': (FAILS, {'sleep': {'seconds': 1}}, {'exec': {'command': ['sh', '-c', 'id -u >/dev/termination-log']}}),
}
STAGES = ('volume', 'image', 'configuration', 'init', 'startup', 'unready', 'exit', 'exit', *['settled'] * 5)
"""Where a pod is when it is deleted. Repeated stages are drawn more often."""


def generated(seed: int) -> Scenario:
    """The scenario of a seed."""
    rng = Random(seed)
    stage = rng.choice(STAGES)
    policy = rng.choice(('Never', 'OnFailure', 'Always'))
    # Only a pod that is left to settle may have mounts that a runtime refuses. Restarts would make that a race.
    daring = stage == 'settled' and rng.random() < 0.6
    description = _container(rng, daring=daring)
    description['pod'] = {'restartPolicy': 'Never' if daring else policy, 'securityContext': _some(rng, POD_SECURITY)}
    description['init'] = {}
    if rng.random() < 0.15:
        description['init']['prepare'] = {'run': 'id'}
    if not daring and rng.random() < 0.15:
        description['init']['side'] = {'restartPolicy': 'Always'}
    _stop_at(stage, description, rng)
    return build(f'seed {seed}', description)


def _some(rng: Random, choices: Obj, share: float = 0.25) -> Obj:
    """Some of the keys of `choices`, each with one of its values."""
    return {key: rng.choice(values) for key, values in choices.items() if rng.random() < share}


def _container(rng: Random, *, daring: bool) -> Obj:
    paths = rng.sample(PATHS if daring else ('/m', '/data/a/b', '/var/run/app', '/home/app/.cache'), rng.randint(1, 3))
    security = _some(rng, SECURITY)
    if daring and rng.random() < 0.15:
        security['runAsNonRoot'] = True
    inside = ['id; grep -e CapEff -e NoNewPrivs /proc/self/status', 'touch /home/app/new']
    for path in paths:
        target = f'$(test -d {path} && echo {path}/new || echo {path})'
        inside += [f"stat -Lc '%n %A %u %g' {path} {path}/*", f'echo >>{target}']
    container = {'mounts': {path: _mount(rng) for path in paths}, 'securityContext': security, 'inside': inside}
    container |= _some(rng, {'image': IMAGES}, 0.5) | _some(rng, dict.fromkeys(PROBES, (PASSES,)), 0.12)
    if hooks := _some(rng, HOOKS, 0.2):
        container['lifecycle'] = hooks
    return container


def _mount(rng: Random) -> Obj:
    mode = {'defaultMode': rng.choice(MODES)}
    fields = {'items': [{'path': 'name', 'fieldRef': {'fieldPath': 'metadata.name'}}]}
    projections = [{'secret': {'name': 'login'}}, {'serviceAccountToken': {'path': 'token'}}]
    source, part = rng.choice(
        [
            ({'emptyDir': {}}, 'part'),
            ({'emptyDir': {'medium': 'Memory'}}, 'part/below'),
            ({'configMap': {'name': 'settings', **mode}}, 'color'),
            ({'secret': {'secretName': 'login', **mode}}, 'user'),
            ({'downwardAPI': fields | mode}, 'name'),
            ({'projected': {'sources': projections, **mode}}, 'token'),
        ]
    )
    return source | _some(rng, {'subPath': (part,), 'readOnly': (True,)})


def _stop_at(stage: str, description: Obj, rng: Random) -> None:
    """Change a description so that its pod comes to a stage, and no further."""
    match stage:
        case 'volume':
            description['mounts']['/late'] = {'secret': {'secretName': 'missing'}}
        case 'image':
            description |= {'image': 'missing:1', 'imagePullPolicy': 'Never'}
        case 'configuration':
            description['envFrom'] = [{'configMapRef': {'name': 'missing'}}]
        case 'init':
            description['init']['endless'] = {}
            description['steps'] = [{'look': 'running endless'}]
        case 'startup':
            description['startupProbe'] = FAILS | {'failureThreshold': 100}
            description['steps'] = [{'look': 'running, event Unhealthy'}]
        case 'unready':
            description.pop('startupProbe', None)
            description['readinessProbe'] = FAILS
            description['steps'] = [{'look': 'running, event Unhealthy'}]
        case 'exit':
            for probe in ('readinessProbe', 'livenessProbe'):  # it is chance whether one meets the exit, and fails
                description.pop(probe, None)
            verb = rng.choice(('fail', 'finish'))
            policy = description['pod']['restartPolicy']
            restarts = policy == 'Always' or (policy == 'OnFailure' and verb == 'fail')
            outcome = 'restarts 1, ready' if restarts else 'ended'
            description['steps'] = [{'until': 'ready'}, {verb: 'main'}, {'look': outcome}]
