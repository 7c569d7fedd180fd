"""Why a container does not start, restarts, or is not ready. Built from its status, its output and the pod's events."""

from collections.abc import Sequence
from dataclasses import replace

from kapi.history.changes import Ref
from kapi.why import images, machine, probes
from kapi.why.findings import Finding, Findings, ago
from kapi.why.inquiry import Inquiry
from kapi.why.remedies import EXECS, STARTS, advice_for
from kcore.contracts.programs import is_stand_in, stand_in_hint
from kcore.counts import counted
from kcore.meta.objects import Obj, get_path, spec_of
from kcore.meta.restarts import rule_action

_EXIT_CODES = {
    0: 'The program ended normally, but the pod restarts it. Keep it in the foreground, or run it as a Job.',
    126: 'Exit code 126 usually means that the command is not executable.',
    127: 'Exit code 127 usually means that the command does not exist in the image. Check command and args.',
    134: 'Exit code 134 means that the program aborted itself.',
    137: 'Exit code 137 means that the process was killed with SIGKILL.',
    139: 'Exit code 139 means a segmentation fault in the program.',
    143: 'Exit code 143 means that the process was stopped with SIGTERM.',
}
_NOT_FOUND = 127
"""The exit code of a shell that has not found a command."""
_KILLED = frozenset({137, 143})
_ALL = 'RestartingAllContainers'
_NO_OBSTACLE = frozenset(
    {'ContainerCreating', 'PodInitializing', 'CrashLoopBackOff', 'RunContainerError', 'PostStartHookError', _ALL}
)
"""The waiting reasons of a container that is just starting, or whose last termination tells more."""


class Container:
    def __init__(self, reader: Inquiry, ref: Ref, pod: Obj, status: Obj, events: Sequence[Obj]) -> None:
        self._reader = reader
        self._ref = ref
        self._pod = pod
        self._status = status
        self._pod_events = events
        self._name = status.get('name', '')
        self._state = status.get('state') or {}
        inits = spec_of(pod).get('initContainers') or ()
        self._spec: Obj = next((c for c in (*inits, *spec_of(pod)['containers']) if c['name'] == self._name), {})
        self._is_init = self._spec in inits and self._spec.get('restartPolicy') != 'Always'
        self._title = f'{"Init container" if self._is_init else "Container"} {self._name}'
        self._events = [e for e in events if f'{{{self._name}}}' in (get_path(e, 'involvedObject.fieldPath') or '')]

    async def findings(self) -> Findings:
        last = get_path(self._status, 'lastState.terminated')
        reason = get_path(self._state, 'waiting.reason')
        if reason and reason not in _NO_OBSTACLE:
            yield await self._blocked(reason, self._state['waiting'].get('message') or '')
        end = self._state.get('terminated')
        if end and end.get('exitCode'):
            yield await self._ended(end, previous=False)
        elif last:
            finding = await self._ended(last, previous='waiting' not in self._state)
            yield replace(finding, severity='info') if self._status.get('ready') or end else finding
        if 'running' in self._state and not self._status.get('ready'):
            yield await self._with_output(await self._not_ready(), previous=False)

    def _event(self, text: str) -> Obj:
        return next((event for event in self._events if text in event.get('message', '')), {})

    async def _blocked(self, reason: str, detail: str) -> Finding:
        if reason not in images.PROBLEMS:
            return self._not_started(reason, detail)
        volume, source = images.failed_volume(self._pod, self._spec, detail, self._pod_events) or ('', self._spec)
        image = (
            f'the image "{source["image"]}" of its volume {volume}' if volume else f'its image "{source.get("image")}"'
        )
        message = f'{self._title} cannot start: {image} {images.PROBLEMS[reason]}.'
        failure = f'Failed to pull image "{source.get("image")}"'
        events = self._pod_events if volume else self._events
        error = next((event['message'] for event in events if failure in event.get('message', '')), detail)
        advice = await images.advice(self._reader, self._pod, source, reason, error=error, events=self._pod_events)
        return Finding(self._ref, reason, message, [error], advice)

    def _not_started(self, reason: str, detail: str) -> Finding:
        cause = ', because a volume cannot be mounted' if 'error mounting volumes' in detail else ''
        message = f'{self._title} cannot be started{cause}.'
        return Finding(self._ref, reason, message, [detail], [advice_for(STARTS, detail)])

    async def _ended(self, end: Obj, *, previous: bool) -> Finding:
        """The finding for a terminated container. `previous` means that a later attempt has begun."""
        if end.get('reason') == 'StartError':
            return self._not_started('StartError', end.get('message') or '')
        if end.get('reason') in {'ContainerStatusUnknown', 'Unknown'}:
            message = f'{self._title} was lost, for example in a restart of its machine. Its exit code is unknown.'
            return Finding(self._ref, 'ContainerLost', message, [end.get('message')])
        finding = await self._cause(end)
        restarts = self._status.get('restartCount')
        details = [*finding.details, f'It was restarted {counted(restarts, "time")}.' if restarts else '']
        if get_path(self._state, 'waiting.reason') == 'CrashLoopBackOff':
            details.append('CrashLoopBackOff: the node waits longer before each restart, up to 5 minutes.')
        return await self._with_output(replace(finding, details=[*details, end.get('message')]), previous=previous)

    async def _cause(self, end: Obj) -> Finding:
        code = end.get('exitCode', 0)
        when = ago(self._reader, end.get('finishedAt'))

        def explains(event: Obj) -> bool:
            """Whether the event explains this termination.

            Repeated events are throttled, so the event of the last kill may be missing.
            """
            return bool(event) and (
                code in _KILLED or (event.get('lastTimestamp') or '') > (end.get('startedAt') or '')
            )

        if end.get('reason') == _ALL:
            message = f'{self._title} was stopped {when} because the exit of another container restarts all of them.'
            return Finding(self._ref, _ALL, message, severity='info')
        if end.get('reason') == 'OOMKilled':
            own = get_path(self._spec, 'resources.limits.memory')
            limit = own or get_path(self._pod, 'spec.resources.limits.memory')
            whose = 'it' if own else 'its pod'
            why = f'{whose} used more than its memory limit of {limit}' if limit else 'memory ran out'
            advice = [f'Raise resources.{"limits" if limit else "requests"}.memory, or make the program use less.']
            return Finding(self._ref, 'OOMKilled', f'{self._title} was killed {when} because {why}.', (), advice)
        for probe in ('liveness', 'startup'):
            if explains(self._event(f'failed {probe} probe')):
                return await self._probe(probe, f'{self._title} was stopped {when} because its {probe} probe failed')
        hook_failed = get_path(self._state, 'waiting.reason') == 'PostStartHookError'
        if hook_failed or explains(self._event('PostStartHook failed')):
            message = f'{self._title} was stopped {when} because its postStart hook failed.'
            advice = ['Correct lifecycle.postStart. It runs at once, and does not wait for the program to be ready.']
            details = [self._state['waiting'].get('message')] if hook_failed else []
            return Finding(self._ref, 'PostStartHook', message, details, advice)
        message = f'{self._title} exited {when} with code {code}.'
        action = rule_action(self._spec, code)
        details = [f'That code matches a rule with the action {action} in its restartPolicyRules.'] if action else []
        if code == _NOT_FOUND and is_stand_in(self._status.get('imageID') or ''):
            details.append(f'{stand_in_hint(self._spec.get("image", ""))}.')
        return Finding(self._ref, 'Exited', message, details, [] if action else [_EXIT_CODES.get(code, '')])

    async def _with_output(self, finding: Finding, *, previous: bool) -> Finding:
        lines = await self._reader.output(self._pod, self._name, previous=previous)
        if lines == []:
            return replace(finding, details=[*finding.details, 'It has written no output.'])
        command = f'kctl logs {self._ref.name} -n {self._ref.namespace} -c {self._name}'
        if previous:
            command += ' --previous'
        shared = machine.advice(self._reader, self._pod, lines or ())
        not_executed = advice_for(EXECS, lines[-1]) if lines else ''
        advice = [not_executed, *finding.advice, shared, f'Read its whole output: `{command}`.']
        return replace(finding, output=lines or (), advice=advice)

    async def _not_ready(self) -> Finding:
        if self._is_init:
            message = f'{self._title} still runs. The other containers start after it has finished.'
            return Finding(self._ref, 'Initializing', message, severity='waiting')
        probe = 'startup' if 'startupProbe' in self._spec and not self._status.get('started') else 'readiness'
        if f'{probe}Probe' not in self._spec:
            return Finding(self._ref, 'NotReady', f'{self._title} runs, but is not ready yet.', severity='waiting')
        failed = self._event(f'{probe.title()} probe')
        message = f'{self._title} runs, but its {probe} probe {"fails" if failed else "has not succeeded yet"}'
        finding = await self._probe(probe, message)
        details = [*finding.details, 'Services send it no traffic.']
        return replace(finding, details=details, severity='problem' if failed else 'waiting')

    async def _probe(self, kind: str, clause: str) -> Finding:
        probe = self._spec.get(f'{kind}Probe') or {}
        result = self._event(f'{kind.title()} probe').get('message', '')
        refused = await probes.refusal(self._reader, self._pod, probe, result) if 'running' in self._state else None
        message = f'{clause}: {refused.cause}.' if refused else f'{clause}.'
        advice = [probes.advice(kind, probe, result, refused)]
        return Finding(self._ref, f'{kind.title()}Probe', message, [result], advice)
