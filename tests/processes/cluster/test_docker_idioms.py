"""A set-up script with the usual calls of `docker` and `kind`, on a real cluster."""

import shlex

import pytest

from tests.support.kubeling.kind import HEAD
from tests.support.ports import free_port
from tests.support.registry import recipes
from tests.support.registry.archives import docker_save
from tests.support.registry.content import tar

PUSH = """
import socket
def call(method, tag, body=b''):
    link = socket.create_connection((b'store.test', 5000))
    head = f'{method} /v2/app/manifests/{tag} HTTP/1.0\\r\\nHost: store.test:5000\\r\\nContent-Length: {len(body)}'
    link.sendall(head.encode() + b'\\r\\n\\r\\n' + body)
    return link.makefile('rb').read()
print(call('PUT', 'from-pod', call('GET', '1').partition(b'\\r\\n\\r\\n')[2]).splitlines()[0])
"""
SCRIPT = """
docker load -i base.tar
docker run -d -p $PORT:5000 --name store.test registry:2
docker buildx build --push -t localhost:$PORT/app:1 src
kind create cluster --config kind.yaml --sandbox $SANDBOX --image-sources catalogue,registry

docker network connect kind store.test
echo '[host."http://store.test:5000"]' |
  docker exec -i $NODE cp /dev/stdin /etc/containerd/certs.d/localhost:1/hosts.toml
kubectl run push --image localhost:1/app:1 --restart Never

pool=$(docker network inspect kind -f '{{(index .IPAM.Config 0).Subnet}}' | cut -d. -f1,2)
kubectl expose pod push --port 8080 --type LoadBalancer --load-balancer-ip $pool.255.200
kubectl wait service/push --for jsonpath={.status.loadBalancer.ingress[0].ip}=$pool.255.200

docker save base:1 | docker exec -i $NODE ctr --namespace=k8s.io images import --digests --snapshotter=overlayfs -
kubectl wait pod/push --for jsonpath={.status.containerStatuses[0].state.terminated} --timeout 90s
kubectl logs push
docker exec $NODE crictl pull store.test:5000/app:from-pod
docker exec $NODE crictl images base > crictl.txt
docker exec $NODE crictl rmi base:1
docker exec $NODE ctr -n k8s.io images ls -q > ctr.txt
"""


@pytest.mark.parametrize('sandbox', [pytest.param('auto', marks=pytest.mark.needs('userns')), 'tracing'])
@pytest.mark.repetition('sandbox')
def test_the_machine_and_a_pod_push_to_a_registry_from_which_the_node_pulls(new_cluster, tmp_path, sandbox):
    shell = new_cluster()
    shell.use_default_kubeconfig()
    shell.settings |= {'PORT': str(free_port()), 'SANDBOX': sandbox, 'NODE': 'kind-control-plane'}
    layers, config = recipes.small_python()
    (tmp_path / 'base.tar').write_bytes(tar(docker_save(['base:1'], layers, **config)))
    (tmp_path / 'src').mkdir()
    (tmp_path / 'src/push.py').write_text(PUSH)
    (tmp_path / 'src/Dockerfile').write_text('FROM base:1\nCOPY push.py /\nCMD ["python3", "-I", "-S", "/push.py"]')
    (tmp_path / 'kind.yaml').write_text(f'{HEAD}networking: {{apiServerPort: {shell.port_base + 3}}}')
    begin = f'cd {shlex.quote(str(tmp_path))}\n{shell.kctl("kind", "env", "--shadow-docker").stdout}'
    try:
        for part in SCRIPT.split('\n\n'):
            output = shell.run('bash', '-exo', 'pipefail', '-c', begin + part).stdout
    finally:
        shell.run('bash', '-c', f'{begin}docker rm -f store.test; kind delete cluster')
    assert '201 Created' in output
    rows = [line.split()[:2] for line in (tmp_path / 'crictl.txt').read_text().splitlines()]
    assert rows == [['IMAGE', 'TAG'], ['docker.io/library/base', '1']]
    tags = [name for name in (tmp_path / 'ctr.txt').read_text().split() if '@' not in name]
    assert sorted(tags) == ['localhost:1/app:1', 'store.test:5000/app:from-pod']
