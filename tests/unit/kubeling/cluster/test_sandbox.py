"""Which machines can give the nodes of a cluster private addresses."""

import pytest

from knode.runtime import choice
from knode.runtime.shim.refusal import ImageRefusal, RefusalCause
from kubeling.cluster.settings import sandbox

NO_NETWORK = 'no network namespace'
NO_PTRACE = '--sandbox tracing needs ptrace and seccomp, which this machine refuses: EPERM'


@pytest.mark.parametrize(
    ('setting', 'allowed', 'why'),
    [
        ('auto', {'namespaces', 'network', 'tracing'}, ''),
        ('auto', {'namespaces', 'tracing'}, NO_NETWORK),
        ('auto', {'tracing'}, ''),
        ('auto', set(), NO_NETWORK),
        ('namespaces', {'namespaces', 'network'}, ''),
        ('namespaces', {'tracing'}, NO_NETWORK),
        ('tracing', {'tracing'}, ''),
        ('tracing', {'namespaces', 'network'}, NO_PTRACE),
    ],
)
def test_private_addresses_need_a_network_namespace_unless_the_nodes_will_trace(monkeypatch, setting, allowed, why):
    refusal = ImageRefusal(RefusalCause.NO_USER_NAMESPACE, '1000')
    monkeypatch.setattr(sandbox, 'in_a_fork', lambda _: '' if 'network' in allowed else NO_NETWORK)
    monkeypatch.setattr(choice, 'namespace_refusal', lambda _: None if 'namespaces' in allowed else refusal)
    monkeypatch.setattr(choice, '_try', lambda trial: '' if trial in allowed else 'EPERM')
    # The caches must keep nothing of an imitated machine.
    monkeypatch.setattr(sandbox, 'choose_sandbox', choice.choose_sandbox.__wrapped__)
    assert sandbox.why_not_private.__wrapped__(setting) == why
