"""Advice for a probe that fails, by the way in which it fails."""

from kapi.why.inquiry import Inquiry
from kapi.why.ports import Mismatch, mismatch, number_of
from kapi.why.remedies import Remedies, advice_for
from kcore.meta.objects import Obj, get_path

_MORE_TIME = 'If the program only needs more time, raise initialDelaySeconds or failureThreshold.'
_RESULTS: Remedies = (
    (r'Atoi: parsing "(.*?)"', 'The container has no port named "{0}". Add the name to its ports, or use the number.'),
    (r'failed to exec in container', 'The image cannot run this command. Use one that it has, or an httpGet probe.'),
    (r'statuscode: 404', 'The program does not know this path. Correct the path of the probe.'),
    (r'statuscode: 40[13]', 'The path needs authentication. Probe a public path, or set httpHeaders.'),
    (r'statuscode: 400', 'The program rejects the request. If it speaks TLS, set scheme: HTTPS.'),
    (r'statuscode: 5', f'The program reports an error. Check what it depends on. {_MORE_TIME}'),
    (r'deadline exceeded|timed out|i/o timeout', 'The probe timed out. Raise timeoutSeconds (1 by default).'),
    (r'connection refused', f'The program has to listen on this port, and not only on 127.0.0.1. {_MORE_TIME}'),
    (r'', f'Check that this fits the program. {_MORE_TIME}'),
)


async def refusal(reader: Inquiry, pod: Obj, probe: Obj, result: str) -> Mismatch | None:
    """Why a running container refuses the connections of its probe."""
    target = _target(probe)
    if 'refused' not in result or not target or target.get('host'):
        return None
    return mismatch(pod, await reader.sockets(pod), number_of(pod, target['port']), 'the port of the probe')


def advice(kind: str, probe: Obj, result: str, refused: Mismatch | None) -> str:
    """Advice for a failing probe.

    `kind` is liveness, readiness or startup, and `result` the message of its last failure.
    """
    return f'The {kind}Probe {_action(probe)}. {refused.advice if refused else advice_for(_RESULTS, result)}'


def _target(probe: Obj) -> Obj:
    return probe.get('httpGet') or probe.get('tcpSocket') or probe.get('grpc') or {}


def _action(probe: Obj) -> str:
    http = probe.get('httpGet')
    if http:
        return f'requests {http.get("path", "/")} on port {http.get("port")}'
    connection = _target(probe)
    if connection:
        return f'connects to port {connection.get("port")}'
    return f'runs "{" ".join(get_path(probe, "exec.command") or ())}"'
