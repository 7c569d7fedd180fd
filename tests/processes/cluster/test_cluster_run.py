"""`kctl cluster run`: what the command gets, what its caller gets, and that nothing is left."""

import os
import re
import shlex
import signal
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import psutil
import pytest

from kcore.env import Env
from kctl.verbs import cluster_run
from knode.runtime import cgroups
from kubeling.cluster.directory.processes import wait_for_exit
from kubeling.gaps import UNCHECKED
from tests.support.clusters import LOOPBACK, command_line
from tests.support.containers.fixtures import ORDINARY
from tests.support.paths import ROOT

OFFLINE = '--image-sources=catalogue'
ORPHAN = '(setsid sleep 600 & echo $!)'


@pytest.fixture
def start(tmp_path):
    """Starts `kctl cluster run ARGS`, and checks at the end that it has left no file."""
    home = tmp_path / 'home'
    home.mkdir()
    env = {**os.environ, 'TMPDIR': str(home), 'HOME': str(home), 'KUBERNETES_SERVICE_HOST': '127.0.0.1'}
    env['KNODE_STAND_IN_FILES'] = 'machine'

    def started(*args, prefix=()):
        argv = [*prefix, sys.executable, '-m', 'kctl', 'cluster', 'run', OFFLINE, *args]
        pipe = subprocess.PIPE
        process = subprocess.Popen(argv, env=env, stdin=pipe, stdout=pipe, stderr=pipe, text=True, process_group=0)
        stack.callback(stack.enter_context(process).kill)
        return process

    with ExitStack() as stack:
        yield started
    assert list(home.iterdir()) == []


def family(process):
    """All processes of a `cluster run`, once its command has printed the id of its orphan."""
    orphan = process.stdout.readline()
    assert orphan, process.stderr.read()
    return [psutil.Process(int(orphan)), *psutil.Process(process.pid).children(recursive=True)]


def test_the_documented_fault_rule_works_and_the_exit_code_is_passed_on(start, tmp_path):
    script = re.search(r'```sh\n(.*?)```', (ROOT / 'docs/test/fault-rules.md').read_text(), re.DOTALL)[1]
    report = 'echo "[$USE_EXISTING_CLUSTER,$KUBERNETES_SERVICE_HOST]"'
    process = start('--nodes=1', f'--logs={tmp_path}/logs', 'sh', '-ec', f'{ORPHAN}; read n; {script}{report}; exit $n')
    processes = family(process)
    out, err = process.communicate('7\n')
    assert process.returncode == 7, err
    assert re.search(r'(?s)first attempt failed.*demo created.*flaky +Exhausted +[12] +1 .*\[true,\]', out)
    assert wait_for_exit(processes, 0) == []
    assert 'a fault rule is in effect' in (tmp_path / 'logs/api-1.log').read_text()


def test_a_gate_that_the_release_has_removed_is_refused(start):
    process = start('--pods=simulated', '--kubernetes-version=1.37', '--feature-gates=SidecarContainers=true', 'true')
    _, err = process.communicate()
    assert 'Kubernetes 1.37 has removed the gate SidecarContainers' in err
    assert process.returncode != 0


def test_sigkill_leaves_no_command_and_no_pod(start):
    pod = 'kubectl run p --image=busybox -- sleep 601; kubectl wait --for=condition=Ready pod/p --timeout=90s'
    process = start(
        '--nodes=1', '--', 'sh', '-ec', f'({pod}) >&2; {ORPHAN}; echo $KUBELING_RUN_DIR; exec env -i sleep 600'
    )
    processes = family(process)
    assert any(command_line(one).endswith('sleep 601') for one in processes)
    groups = cgroups.automatic(Env.real(), Path(process.stdout.readline().strip(), 'node-1')).roots.values()
    for group in groups:  # as for a container of an image with limits
        (group / 'pod1' / 'c').mkdir(parents=True, exist_ok=True)
    process.kill()
    assert wait_for_exit(processes, 60) == []
    assert not any(group.exists() for group in groups)


def test_the_command_can_use_the_cluster_after_a_signal(start):
    script = f'trap "kubectl get nodes -o name; kill -USR1 $$" TERM; {ORPHAN}; while sleep 0.1; do :; done'
    process = start('--pods=simulated', 'sh', '-c', script)
    processes = family(process)
    process.terminate()
    assert process.communicate() == ('node/node-1\nnode/node-2\n', '')
    assert process.returncode == 128 + signal.SIGUSR1
    assert wait_for_exit(processes, 0) == []


def test_signals_to_the_keeper_do_not_disturb_the_cleanup(start):
    process = start('--nodes=0', 'sh', '-c', f'{ORPHAN}; read n; exit $n')
    processes = family(process)
    [keeper] = [child for child in psutil.Process(process.pid).children() if os.getsid(child.pid) == child.pid]
    for number in (signal.SIGINT, signal.SIGHUP, signal.SIGTERM):
        keeper.send_signal(number)
    assert process.communicate('7\n') == ('', '')
    assert process.returncode == 7
    assert wait_for_exit(processes, 0) == []


def test_a_directory_that_cannot_be_removed_is_reported_in_one_line(tmp_path):
    script = """
import runpy
from kubeling import throwaway
def refuse(path):
    raise OSError('it cannot be removed')
throwaway.remove_tree = refuse
runpy.run_module('kctl', run_name='__main__')
"""
    argv = [sys.executable, '-c', script, 'cluster', 'run', OFFLINE, '--nodes=0', 'false']
    done = subprocess.run(argv, env=os.environ | {'TMPDIR': str(tmp_path)}, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (1, 'kubeling: it cannot be removed\n')


@pytest.mark.parametrize(
    ('args', 'code', 'message'),
    [(['no-such-program'], 127, 'command not found'), (['--nodes=-1', 'true'], 125, '--nodes')],
)
def test_a_usage_error_is_printed_as_one_line(start, args, code, message):
    process = start(*args)
    assert re.fullmatch(f'kubeling: .*{message}.*\n', process.communicate()[1])
    assert process.returncode == code


@pytest.mark.parametrize('name', ['examples/ci/github.yaml', 'examples/ci/gitlab.yaml', 'docs/test/cluster-run.md'])
def test_the_published_command_lines_parse(name):
    lines = re.findall(r'kctl cluster run (.*-- .*)', (ROOT / name).read_text())
    programs = {cluster_run.run.make_context('run', shlex.split(line)).params['command'][0] for line in lines}
    assert programs == ({'go', 'mvn', 'cargo', 'kubectl'} if name.endswith('.md') else {'go'})


WITH_GAPS = """
kubectl create namespace shop
kubectl apply -n shop -f - <<END
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: closed}, spec: {podSelector: {}}}
END
kubectl run -n shop web --image=registry.k8s.io/pause --annotations=kubeling.dev/network=host \
  --override-type=strategic --overrides='{"spec": {"containers": [
  {"name": "web", "securityContext": {"appArmorProfile": {"type": "RuntimeDefault"}}}]}}'
kubectl wait -n shop --for=condition=Ready pod/web --timeout=90s
kubectl wait -n shop --for=jsonpath='{.metadata.annotations.kubeling\\.dev/not-enforced}' netpol/closed --timeout=90s
kubectl delete -n shop pods,events,netpol --all --now
kctl cluster status --data-dir "$KUBELING_RUN_DIR"
"""


def gaps_in(text):
    return re.findall(r'^  ([a-z-]+): .*\(\w+/web\)', text, re.MULTILINE)


def test_a_strict_run_fails_for_the_gaps_of_a_pod_that_is_gone(start):
    process = start(
        *LOOPBACK, '--nodes=1', '--sandbox=tracing', '--strict', '--accept=stand-ins', 'sh', '-ec', WITH_GAPS
    )
    out, err = process.communicate()
    assert process.returncode == UNCHECKED, err
    assert gaps_in(out) == ['stand-ins', 'network-policies', 'security-context']
    assert gaps_in(err) == ['network-policies', 'security-context']
    assert 'add --accept=network-policies,security-context' in err


def test_a_strict_run_uses_no_stand_in_and_says_nothing_without_a_gap(start):
    waiting = '.status.containerStatuses[0].state.waiting'
    script = f"""
        kubectl run web --image=nginx
        kubectl wait --for='jsonpath={{{waiting}.message}}' pod/web --timeout=90s
        kubectl get pod/web -o yaml
    """
    process = start('--nodes=1', '--strict', 'sh', '-ec', script)
    out, err = process.communicate()
    assert (process.returncode, err) == (0, '')
    assert 'a strict run uses no stand-ins' in ' '.join(out.split())


OWN_CLUSTER = """
export XDG_DATA_HOME="$KUBELING_RUN_DIR/data" KUBECONFIG="$KUBELING_RUN_DIR/other" HOME="$KUBELING_RUN_DIR"
kctl kind create cluster --image-sources=catalogue
trap 'kctl kind delete cluster' EXIT
cat "$XDG_DATA_HOME/kubeling/kind/kind/cluster.json"
kubectl run missing --image=nginx:no-such-tag
kubectl run web --image=web --override-type=strategic --overrides='{"spec": {"containers": [
  {"name": "web", "image": "host:/bin/sleep", "args": ["600"],
   "securityContext": {"appArmorProfile": {"type": "RuntimeDefault"}}}]}}'
kubectl wait --for=condition=Ready pod/web --timeout=30s
message='jsonpath={.status.containerStatuses[0].state.waiting.message}'
kubectl wait --for="$message" pod/missing --timeout=30s
kubectl get pod/missing -o "$message"
"""


def test_a_strict_run_judges_and_paces_a_cluster_that_its_command_has_created_and_deleted(start):
    process = start('--pods=simulated', '--strict', '--pace=kubernetes', 'sh', '-ec', OWN_CLUSTER)
    out, err = process.communicate()
    assert process.returncode == UNCHECKED, err
    assert 'a strict run uses no stand-ins' in out
    assert 'security-context' in gaps_in(err)
    assert '"pace":"kubernetes"' in out.replace(' ', '')


def test_a_strict_shell_judges_its_clusters_since_the_last_setup_and_the_run_around_it_sees_them_all(start):
    script = """
        export XDG_DATA_HOME="$KUBELING_RUN_DIR/data"
        pod='kubectl run web --image=web && kubectl wait --for=condition=Ready pod/web --timeout=90s'
        kctl kind gaps; echo $?
        for accepted in '' simulated-pods; do
            eval "$(kctl kind env --shadow-docker --strict --accept=$accepted)"
            kctl cluster run --pods=simulated sh -c "$pod" >/dev/null 2>&1; echo $?
            kctl kind gaps; echo $?
        done
    """
    out, err = start('--pods=simulated', 'sh', '-c', script).communicate()
    assert out.split() == ['1', '0', str(UNCHECKED), '0', '0'], err
    assert gaps_in(err) == ['simulated-pods', 'simulated-pods']


@pytest.mark.needs('root', 'userns')
def test_a_strict_run_keeps_namespaces_with_one_user_id_because_they_check_file_permissions(start):
    process = start('--nodes=1', '--strict', '--', 'kubectl', 'get', 'nodes', '-o=json', prefix=ORDINARY)
    out, err = process.communicate()
    assert 'others and file permissions are emulated' in out, err


def test_without_strict_a_gap_changes_neither_the_output_nor_the_exit_code(start):
    script = 'kubectl run web --image=web; kubectl wait --for=condition=Ready pod/web --timeout=90s'
    process = start('--pods=simulated', 'sh', '-ec', script)
    out, err = process.communicate()
    assert (process.returncode, out) == (0, 'pod/web created\npod/web condition met\n')
    assert gaps_in(err) == ['simulated-pods']
