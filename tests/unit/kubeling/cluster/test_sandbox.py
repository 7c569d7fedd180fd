"""Which machines can give the nodes of a cluster private addresses."""

import pytest

from knode.runtime import choice
from knode.runtime.shim.refusal import ImageRefusal, RefusalCause
from kubeling.cluster.settings import sandbox

NO_NETWORK = 'no network namespace'
NO_PTRACE = '--sandbox tracing needs ptrace and seccomp, which this machine refuses: EPERM'


@pytest.mark.parametrize(
    ('setting', 'machine_programs', 'allowed', 'why'),
    [
        ('auto', 'allow', {'namespaces', 'network', 'tracing'}, ''),
        ('auto', 'allow', {'namespaces', 'tracing'}, NO_NETWORK),
        ('auto', 'allow', {'tracing'}, ''),
        ('auto', 'refuse', {'tracing'}, NO_NETWORK),
        ('auto', 'allow', set(), NO_NETWORK),
        ('namespaces', 'allow', {'namespaces', 'network'}, ''),
        ('namespaces', 'allow', {'tracing'}, NO_NETWORK),
        ('tracing', 'allow', {'tracing'}, ''),
        ('tracing', 'allow', {'namespaces', 'network'}, NO_PTRACE),
    ],
)
def test_private_addresses_need_a_network_namespace_unless_the_nodes_will_trace(
    monkeypatch, setting, machine_programs, allowed, why
):
    refusal = ImageRefusal(RefusalCause.NO_USER_NAMESPACE, '1000')
    monkeypatch.setattr(sandbox, 'in_a_fork', lambda _: '' if 'network' in allowed else NO_NETWORK)
    monkeypatch.setattr(choice, 'namespace_refusal', lambda _: None if 'namespaces' in allowed else refusal)
    monkeypatch.setattr(choice, '_try', lambda trial: '' if trial in allowed else 'EPERM')
    # The caches must keep nothing of an imitated machine.
    monkeypatch.setattr(choice, 'choose_sandbox', choice.choose_sandbox.__wrapped__)
    assert sandbox.why_not_private.__wrapped__(setting, machine_programs) == why
