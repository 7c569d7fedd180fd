"""Rules for the containers of a pod spec. Source: pkg/apis/core/validation/validation.go."""

from collections.abc import Callable, Collection, Mapping, Sequence

from kapi.kinds import formats
from kapi.kinds.field import Field, repeated, repeats, unique
from kapi.kinds.podspec.claims import check_used_claims
from kapi.kinds.podspec.defaults import PROBES
from kapi.kinds.podspec.environment import check_env, check_env_from
from kapi.kinds.podspec.restarts import check_restarts
from kapi.kinds.podspec.security import check_container_security, pod_spec_of
from kapi.kinds.resources import check_resources
from kapi.kinds.rules import PROTOCOLS
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.objects import Obj

PULL_POLICIES = ('Always', 'IfNotPresent', 'Never')
_NOT_EPHEMERAL = 'cannot be set for an Ephemeral Container'


def check_containers(spec: Field, volumes: Mapping[str, Obj]) -> None:
    spec.has('containers')
    main = spec.each('containers')
    init = spec.each('initContainers')
    ephemeral = spec.each('ephemeralContainers')
    for container in (*main, *init, *ephemeral):
        _container(container, volumes)
    unique((*main, *init, *ephemeral), 'name')
    _host_ports(main)
    for container in main:
        check_restarts(container, init=False)
        _probes_and_hooks(container, spec)
    for container in init:
        _host_ports([container.named(0)])  # upstream reports each as the first
        check_restarts(container, init=True)
        if container.get('restartPolicy') == 'Always':
            _probes_and_hooks(container, spec)
        else:
            _runs_once(container)
    if ephemeral:
        _ephemeral(ephemeral, {container.get('name') for container in (*main, *init)})


def _container(container: Field, volumes: Mapping[str, Obj]) -> None:
    container.has_name('name', names.dns_label)
    container.has('image')
    container.has_choice('imagePullPolicy', PULL_POLICIES)
    container.has_choice('terminationMessagePolicy', ('File', 'FallbackToLogsOnError'))
    given = container.value
    for key, check in _CHECKS.items():
        if given.get(key):
            check(container[key])
    if 'claims' in given.get('resources', ()):
        check_used_claims(container['resources']['claims'], pod_spec_of(container))
    if 'volumeMounts' in given:
        _mounts(container, volumes)
    if 'volumeDevices' in given:
        _devices(container, volumes)


def _runs_once(container: Field) -> None:
    for field in container.present('lifecycle', *PROBES):
        field.forbidden('may not be set for init containers without restartPolicy=Always')
    for policy in (resize['restartPolicy'] for resize in container.each('resizePolicy')):
        if policy.value == 'RestartContainer' and policy.gates.is_enabled(ungated.RESIZE_SPARES_INIT_CONTAINERS):
            policy.invalid("must not be set to 'RestartContainer' for non-sidecar initContainers")


def _ephemeral(containers: Sequence[Field], targets: Collection[str]) -> None:
    for container in containers:
        others = container.present('resizePolicy', 'restartPolicyRules', 'lifecycle', 'restartPolicy', *PROBES)
        for field in (*container.present('ports'), *container.filled('resources'), *others):
            field.forbidden(_NOT_EPHEMERAL)
        for mount in container['volumeMounts']:
            for field in mount.filled('subPath', 'subPathExpr'):
                field.forbidden(_NOT_EPHEMERAL)
        target = container['targetContainerName']
        if target and target.value not in targets:
            target.not_found()


def _ports(ports: Field) -> None:
    if len(ports.value) > 1:
        unique([port for port in ports if not names.port_name(port.get('name') or '')], 'name')
    for port in ports:
        port.has('containerPort')
        given = port.value
        if given.get('name'):
            port.has_name('name', names.port_name)
        for key in ('containerPort', 'hostPort'):
            if not 0 <= (given.get(key) or 0) < 2**16:
                port[key].port()
        port.has_choice('protocol', PROTOCOLS)


def _host_ports(containers: Sequence[Field]) -> None:
    if not [port for c in containers for port in c.value.get('ports') or () if 'hostPort' in port]:
        return
    ports = [port for container in containers for port in container.each('ports') if port.get('hostPort')]
    for port in repeated(ports, 'protocol', 'hostIP', 'hostPort'):
        port['hostPort'].holding(f'{port.get("protocol")}/{port["hostIP"].text}/{port.get("hostPort")}').duplicate()


def _mounts(container: Field, volumes: Mapping[str, Obj]) -> None:
    mounts = container.each('volumeMounts')
    if repeats(container.get('volumeMounts') or (), 'mountPath'):
        for path in repeated([mount['mountPath'] for mount in mounts]):
            path.invalid('must be unique')
    for mount in mounts:
        if mount.get('name') not in volumes:
            mount['name'].require()
            mount['name'].not_found()
        mount.has('mountPath')
        if mount.present('subPath', 'subPathExpr', 'mountPropagation', 'recursiveReadOnly'):
            _mount_options(mount, container)


def _mount_options(mount: Field, container: Field) -> None:
    if mount['subPath'] and mount['subPathExpr']:
        mount['subPathExpr'].invalid('subPathExpr and subPath are mutually exclusive')
    mount = mount.parent.holding(mount.value)  # the other errors lack the index
    for path in mount.filled('subPath', 'subPathExpr'):
        path.matches(formats.relative_path)
    propagation = mount['mountPropagation']
    recursive = mount['recursiveReadOnly']
    propagation.one_of('Bidirectional', 'HostToContainer', 'None')
    if propagation.value == 'Bidirectional' and not container['securityContext']['privileged']:
        propagation.forbidden('Bidirectional mount propagation is available only to privileged containers')
    recursive.one_of('Disabled', 'Enabled', 'IfPossible')
    if recursive.value in {'Enabled', 'IfPossible'}:
        if not mount['readOnly']:
            recursive.forbidden('may only be specified when readOnly is true')
        if propagation.value not in {None, 'None'}:
            recursive.forbidden('may only be specified when mountPropagation is None or not specified')


def _devices(container: Field, volumes: Mapping[str, Obj]) -> None:
    devices = container['volumeDevices']
    mounts = container['volumeMounts']
    if pod_spec_of(container).get('hostUsers') is False and devices.gates.is_enabled(ungated.NO_DEVICES_WITH_OWN_USERS):
        devices.forbidden('when `hostUsers` is false')
    _disjoint(mounts, 'mountPath', devices, 'devicePath')
    _disjoint(devices, 'devicePath', mounts, 'mountPath')
    for key in ('name', 'devicePath'):
        for device in repeated(devices, key):
            device[key].invalid('must be unique')
    for device in devices:
        name = device['name']
        path = device['devicePath']
        name.require()
        if name.value not in volumes:
            name.not_found()
        elif volumes[name.value].keys().isdisjoint({'persistentVolumeClaim', 'ephemeral'}):
            name.invalid('can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode')
        if path.require() and formats.no_backsteps(path.text):
            path.invalid("can not contain backsteps ('..')")


def _disjoint(items: Field, path_key: str, others: Field, other_path_key: str) -> None:
    """Require that a container's volume mounts and volume devices share neither a volume nor a path."""
    for key, other_key, how in (('name', 'name', 'in'), (path_key, other_path_key, 'as a path in')):
        taken = {other[other_key].text for other in others}
        for item in items:
            if item[key].text in taken:
                item[key].invalid(f'must not already exist {how} {others.key}')


def _resize_policy(policies: Field) -> None:
    unique([policy.holding(policy['resourceName'].text) for policy in policies])
    for policy in policies:
        policies.holding(policy.get('resourceName')).choice('cpu', 'memory')
        restart = policies.holding(policy.get('restartPolicy'))
        restart.choice('NotRequired', 'RestartContainer')
        if restart.value != 'NotRequired' and pod_spec_of(policies.parent).get('restartPolicy') == 'Never':
            restart.invalid("must be 'NotRequired' when `restartPolicy` is 'Never'")


def _probes_and_hooks(container: Field, spec: Field) -> None:
    for probe in container.present(*PROBES):
        _handler(probe)
        probe.not_negative(
            'initialDelaySeconds', 'timeoutSeconds', 'periodSeconds', 'successThreshold', 'failureThreshold'
        )
        for grace in probe.present('terminationGracePeriodSeconds'):
            grace.at_least(1, 'must be greater than 0')
            if probe.key == 'readinessProbe':
                grace.invalid('must not be set for readinessProbes')
        if probe.key != 'readinessProbe' and probe.get('successThreshold') != 1:
            probe['successThreshold'].between(1, 1, 'must be 1')
    for hook in container['lifecycle'].present('postStart', 'preStop') if container.get('lifecycle') else ():
        _handler(hook)
        limit = spec['terminationGracePeriodSeconds'].number
        why = f'must be non-negative and less than terminationGracePeriodSeconds ({limit})'
        if len(hook) == 1 and 'sleep' in hook:
            hook['sleep'].holding(hook['sleep']['seconds'].number).between(0, limit, why)


def _handler(handler: Field) -> None:
    actions = handler.present('exec', 'httpGet', 'tcpSocket', 'grpc', 'sleep')
    if not actions:
        handler.required('must specify a handler type')
        return
    action, *others = actions
    for other in others:
        other.forbidden('may not specify more than 1 handler type')
    if action.key == 'exec':
        action['command'].require()
    elif action.key != 'sleep':
        action['port'].port()
    if action.key == 'httpGet':
        action['scheme'].one_of('HTTP', 'HTTPS')
        for header in action.each('httpHeaders'):
            header.parent.holding(header.get('name')).matches(formats.header_name)


_CHECKS: dict[str, Callable[[Field], None]] = {
    'ports': _ports,
    'env': check_env,
    'envFrom': check_env_from,
    'resources': check_resources,
    'resizePolicy': _resize_policy,
    'securityContext': check_container_security,
}
