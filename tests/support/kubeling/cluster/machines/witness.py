"""A StatefulSet whose pods write records to their volumes, and the witness outside that acknowledges each."""

import contextlib
import json
import socketserver
import threading
from collections import Counter, defaultdict

NAME = 'db'
PORT = 7000
PROGRAM = """
import json, os, socket, sys, time, uuid
with open('/data/records', 'a+') as file, socket.create_connection((sys.argv[1], int(sys.argv[2]))) as witness:
    file.seek(0)
    line = json.dumps([os.environ['POD'], file.read().split()])
    while witness.sendall(line.encode() + b'\\n') or witness.recv(1):
        time.sleep(0.25)
        line = uuid.uuid4().hex
        print(line, file=file, flush=True)
        os.fsync(file.fileno())
"""
"""A pod names the records of its volume. Then it sends each new one after its fsync, and waits for the answer."""


def stateful_set(replicas, witness_address):
    """A StatefulSet with one pod on each machine."""
    labels = {'app': NAME}
    container = {
        'name': 'c',
        'image': 'python',
        'command': ['python3', '-S', '-c', PROGRAM, witness_address, str(PORT)],
        'env': [{'name': 'POD', 'valueFrom': {'fieldRef': {'fieldPath': 'metadata.name'}}}],
        'volumeMounts': [{'name': 'data', 'mountPath': '/data'}],
    }
    apart = {'topologyKey': 'kubernetes.io/hostname', 'labelSelector': {'matchLabels': labels}}
    pod = {
        'containers': [container],
        'hostNetwork': True,  # so that the witness sees from which machine a record comes
        'terminationGracePeriodSeconds': 1,
        'affinity': {'podAntiAffinity': {'requiredDuringSchedulingIgnoredDuringExecution': [apart]}},
    }
    claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Mi'}}}
    spec = {
        'replicas': replicas,
        'serviceName': NAME,
        'podManagementPolicy': 'Parallel',
        'selector': {'matchLabels': labels},
        'template': {'metadata': {'labels': labels}, 'spec': pod},
        'volumeClaimTemplates': [{'metadata': {'name': 'data'}, 'spec': claim}],
    }
    return {'apiVersion': 'apps/v1', 'kind': 'StatefulSet', 'metadata': {'name': NAME}, 'spec': spec}


class Witness:
    """Knows each acknowledged record, and which run of each ordinal is the latest. No verdict depends on time."""

    def __init__(self):
        self.violations = []
        self.pod_at = {}
        """The pod that has last begun to run at each address."""
        self._lock = threading.Lock()
        self._records = defaultdict(set)
        self._runs = Counter()
        self._written = Counter()
        self._restored = {}

    def begin(self, pod, address, found):
        """Note the start of a container, which has found these records in its volume. Returns the number of its run."""
        with self._lock:
            self._records[pod] &= self._restored.pop(pod, self._records[pod])
            lost = self._records[pod] - set(found)
            if lost:
                self.violations.append(f'{pod} at {address} has lost {len(lost)} acknowledged records')
            self._records[pod] -= lost
            self._runs[pod] += 1
            self.pod_at[address] = pod
            return self._runs[pod]

    def acknowledge(self, pod, run, record, *, was_superseded):
        """Take a record. Returns whether a later run has begun; a record that follows that answer proves two runs."""
        with self._lock:
            is_superseded = run != self._runs[pod]
            if not is_superseded:
                self._records[pod].add(record)
                self._written[pod] += 1
            elif was_superseded and f'{pod} runs twice' not in self.violations:
                self.violations.append(f'{pod} runs twice')
            return is_superseded

    def records(self):
        with self._lock:
            return frozenset().union(*self._records.values())

    def written(self):
        """How many records each pod has written so far."""
        with self._lock:
            return self._written.copy()

    def give_up(self, address, *, but=frozenset()):
        """Expect the volume of the machine at this address, which is off, to have only these records."""
        with self._lock:
            pod = self.pod_at[address]
            self._records[pod] &= but
            self._runs[pod] += 1  # its last record may still be on the way

    def expect_restored(self, pod, records):
        """Expect the next run of a pod, which still runs, to find only these records."""
        with self._lock:
            self._restored[pod] = records

    @contextlib.contextmanager
    def listening(self, machine):
        """Serve at a machine of the lab. The block must end only after the pods have."""
        witness = self

        class Handler(socketserver.StreamRequestHandler):
            def handle(self):
                with contextlib.suppress(ConnectionError):  # its machine was switched off
                    witness._follow(self.rfile, self.wfile, self.client_address[0])

        with machine.network():
            server = socketserver.ThreadingTCPServer((machine.address, PORT), Handler)
        server.daemon_threads = True  # a machine that is switched off may leave its connection open
        with server:
            thread = threading.Thread(target=server.serve_forever)
            thread.start()
            try:
                yield
            finally:
                server.shutdown()
                thread.join()

    def _follow(self, lines, answers, address):
        first = lines.readline()
        if not first.endswith(b'\n'):
            return
        pod, found = json.loads(first)
        run = self.begin(pod, address, found)
        answers.write(b'.')
        is_superseded = False
        for line in lines:
            is_superseded = self.acknowledge(pod, run, line.decode().strip(), was_superseded=is_superseded)
            answers.write(b'.')
