"""With one user id, when a pod has a tracer, and what its containers do if that fails or cannot run."""

import asyncio
import os
import signal

import psutil
import pytest

from kcore.env import Env
from knode.localvolumes import pause
from knode.node.linux import userns
from knode.node.linux.userns import UserIdMode
from knode.runtime import zygote
from knode.runtime.driver import Mount
from knode.runtime.process import ProcessDriver
from knode.runtime.shim.namespaced import SYS_PTRACE
from tests.lab.waiting import until
from tests.support.knode.runtime.one_id import USUAL
from tests.support.paths import ROOT

pytestmark = pytest.mark.needs('userns', 'busybox')


def tracers(pod):
    return [child for child in psutil.Process(pod.handle.pid).children() if child.name() == 'kubeling-tracer']


@pytest.mark.needs('util-linux')
async def test_root_needs_no_tracer_until_it_switches_and_the_tracer_ends_with_the_last_container(pod):
    container = await pod.idle('/usr/bin/setpriv --reuid 0 --regid 0 --keep-groups true')
    assert not tracers(pod)
    assert await pod.exec(container, 'su app -c "id -u"; grep TracerPid /proc/$$/status') == ['70', 'TracerPid:\t0']
    assert len(tracers(pod)) == 1
    await pod.driver.stop(pod.handle, container, grace_s=0)
    await until(lambda: not psutil.Process(pod.handle.pid).children())


async def test_the_containers_that_depend_on_a_tracer_end_with_it_and_the_next_gets_another(pod):
    untraced, switched, user = [await pod.idle(), await pod.idle('su app -c true'), await pod.idle(user='app')]
    [tracer] = tracers(pod)
    assert sorted(os.listdir(f'/proc/{tracer.pid}/root')) == ['dev', 'proc', 'sys']
    tracer.kill()
    for container in (switched, user):
        assert (await pod.ended(container)).signal == signal.SIGKILL
    assert 'the tracer that checks its file permissions has ended' in pod.record(switched).message
    assert await pod.sh('touch /new', user='app') == ['touch: /new: Permission denied']
    assert pod.record(untraced).running


async def test_no_path_leads_the_tracer_to_the_files_of_the_shim(pod):
    await pod.idle(user='app', mounts=[Mount('/proc', '/of-machine', has_data=True), Mount(str(pod.volume), '/tmp')])
    assert await pod.exec(pod.last, 'test -e /of-machine/self/status && echo found') == ['found']
    marker = pod.directory / 'marker'
    script = (
        f'for p in /proc/[0-9]*; do mkdir $p/root{marker} 2>&-; done; ln -s /proc/1/root /data/l; mkdir /data/l{marker}'
    )
    [refusal] = await pod.sh(script, mounts=[pod.data], share_pids=True)
    assert f"can't create directory '/data/l{marker}'" in refusal
    assert not marker.exists()


@pytest.mark.needs('util-linux')
async def test_a_container_that_asks_for_sys_ptrace_is_not_traced_and_says_so(pod):
    script = 'grep TracerPid /proc/self/status; touch /new && chown 5 /new; /usr/bin/setpriv --reuid 0 true'
    assert await pod.sh(script, user='app', capabilities=[*USUAL, SYS_PTRACE]) == [
        'TracerPid:\t0',
        'setpriv: setresuid failed: Operation not permitted',
    ]
    facts = pod.record().facts
    assert (facts.checks_permissions, facts.user['supplementalGroups']) == (False, [71])
    assert 'SYS_PTRACE' in facts.permissions_error
    privileged = {'capabilities': None, 'privileged': True}
    assert await pod.sh('touch /new', user='app', **privileged) == ['touch: /new: Permission denied']
    script = (
        'umount /data; mount -t tmpfs own /root; mkdir /root/d; chown 70 /root/d; su app -c "touch /root/d/new /new"'
    )
    assert await pod.sh(script, mounts=[pod.data], **privileged) == ['touch: /new: Permission denied']


async def test_a_paused_pod_goes_on_with_its_checks(pod):
    container = await pod.idle('(while :; do echo >>/data/log; done &)', user='app', mounts=[pod.data])
    for _ in pause._stop([pod.handle.pid], Env.real()):
        await asyncio.sleep(0)
    written = (pod.volume / 'log').stat().st_size if (pod.volume / 'log').exists() else 0
    for pid in reversed(pause._below(pod.handle.pid)):
        os.kill(pid, signal.SIGCONT)
    assert await pod.exec(container, 'touch /new') == ['touch: /new: Permission denied']
    await until(lambda: (pod.volume / 'log').exists() and (pod.volume / 'log').stat().st_size > written)


def before_zygote(monkeypatch, tmp_path, code):
    """Run some code at the start of the next zygotes."""
    main = tmp_path / 'zygote.py'
    main.write_text(f"""
import errno, os, runpy, sys
sys.path.insert(0, {str(ROOT)!r})
{code}
runpy.run_path({str(zygote.SHIM_MAIN)!r}, run_name='__main__')
""")
    monkeypatch.setattr(zygote, 'SHIM_MAIN', main)


def confined(*, denied=(), has_listener=False):
    """The code for a filter that denies some calls, or takes the listener."""
    return f"""
from kcore.tracing import seccomp
from knode.node.linux import host
host.prctl(host.PR_SET_NO_NEW_PRIVS, 1)
rule = seccomp.filter_rule({denied!r}, seccomp.ERRNO | errno.EPERM)
if 'KUBELING_ZYGOTE_ENTERED' not in os.environ:
    listener = seccomp.install(seccomp.build_filter(rule, foreign=seccomp.ALLOW), listen={has_listener})
    if listener >= 0:
        os.set_inheritable(listener, True)
        sys.orig_argv += ['user=-1', f'router={{listener}}']  # its shims keep this descriptor
"""


def failing(name, error='OSError(errno.EIO, "broken")'):
    """The code that makes a function raise an error. name: its path below `knode.runtime`."""
    module, _, attribute = name.partition(':')
    return f"""
import knode.runtime.{module} as module
def fail(*_):
    raise {error}
module.{attribute} = fail
"""


@pytest.mark.parametrize(
    ('broken', 'why'),
    [
        ('shim.one_id:PodTracer.__init__', 'tracer: broken'),
        ('shim.permissions.service:_confine', 'setting up user: '),
        ('shim.permissions.service:CheckingService._admit', 'setting up user: tracer: broken'),
    ],
)
async def test_no_container_runs_unchecked_because_its_tracer_has_failed(monkeypatch, tmp_path, pod_later, broken, why):
    before_zygote(monkeypatch, tmp_path, failing(broken))
    pod = await pod_later()
    record = await pod.ended(await pod.start('true', user='app'))
    assert record.reason == 'StartError'
    assert why in record.message
    if not broken.endswith('_admit'):
        assert '0' not in await pod.sh('su app -c "id -u"')


@pytest.mark.parametrize(
    ('broken', 'error', 'reported'),
    [
        (
            'tracer.files.rights:check_entry',
            'KeyError',
            ('mkdir (KeyError in the tracer)', 'mkdirat (KeyError in the tracer)'),
        ),
        ('tracer.files.rights:user_after_exec', 'OSError(errno.ESRCH, "gone")', ()),
    ],
)
async def test_a_fault_of_the_tracer_kills_the_process(monkeypatch, tmp_path, pod_later, *, broken, error, reported):
    before_zygote(monkeypatch, tmp_path, failing(broken, error))
    pod = await pod_later()
    assert (await pod.ended(await pod.start('mkdir', '/tmp/new', user='app'))).signal == signal.SIGKILL
    await until(lambda: bool(pod.record().facts.refused_calls) == bool(reported))
    assert {*pod.record().facts.refused_calls} <= {*reported}


async def test_a_switch_fails_if_the_tracer_cannot_describe_its_container(monkeypatch, tmp_path, pod_later):
    before_zygote(monkeypatch, tmp_path, failing('shim.permissions.service:CheckingService._container'))
    assert await (await pod_later()).sh('su app -c "id -u" 2>&- || echo failed') == ['failed']


async def test_a_chown_reports_success_where_no_memory_can_be_read(monkeypatch, tmp_path, pod_later):
    before_zygote(monkeypatch, tmp_path, failing('shim.permissions.threads:CheckedMemory.open', 'PermissionError'))
    assert await (await pod_later()).sh('chown 70 /etc/passwd && echo done') == ['done']


async def test_where_tracing_is_forbidden_containers_run_unchecked_and_say_why(monkeypatch, tmp_path, pod_later):
    before_zygote(monkeypatch, tmp_path, confined(denied=['ptrace']))
    pod = await pod_later()
    assert await pod.sh('touch /new; id -u', user='app') == ['70']
    assert 'ptrace is refused' in pod.record().facts.permissions_error
    assert await pod.sh('chown 70 /etc/passwd; su app -c "id -u"') == ['0']
    await until(lambda: 'su has switched its user, but keeps seeing root' in pod.record().facts.switch_error)
    assert (pod.record().facts.checks_permissions, pod.record().facts.permissions_error) == (False, '')
    monkeypatch.setattr(userns, 'in_use', lambda: UserIdMode.SINGLE)
    driver = ProcessDriver(Env.real())
    await driver.prepare()
    await driver.close()
    assert 'ptrace is refused' in driver.capabilities.refusals['permissions']


async def test_root_is_traced_from_its_start_if_the_listener_is_taken(monkeypatch, tmp_path, pod_later):
    before_zygote(monkeypatch, tmp_path, confined(has_listener=True))
    pod = await pod_later()
    assert await pod.sh('su app -c "id -u; touch /new"') == ['70', 'touch: /new: Permission denied']


async def test_a_switch_only_reports_success_without_a_listener_and_tracing(monkeypatch, tmp_path, pod_later):
    before_zygote(monkeypatch, tmp_path, confined(denied=['ptrace'], has_listener=True))
    pod = await pod_later()
    assert await pod.sh('su app -c "id -u"') == ['0']
    assert 'will keep seeing root' in pod.record().facts.switch_error
