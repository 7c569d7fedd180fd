"""The node agent: it runs pods as processes, from container images or from programs of the machine.

Each folder imports only folders on later lines.

- `agent` joins the parts into one process. `fleet` simulates many nodes that have no agent.
- `server` is the kubelet's HTTPS API. `migrations` converts old files at the start.
- `pods` has a worker for each pod, with its volumes, probes, statistics and eviction.
- `logs` reads and stores container output. `localvolumes` keeps the directories behind PersistentVolumes.
- `images` pulls and stores images.
- `runtime` starts containers, under one shim for each pod.
- `network` connects pods with each other, with Services and with other machines.
- `node` has the settings, the errors, the machine and the Node object. `standins` replace well-known images.

docs/reference/divergences.md lists the deliberate differences from the kubelet.

Where to look, if the names of the folders do not tell:

- How does a device reach a pod? `node/devices/publisher.py` → `kcontrol/controllers/resourceclaim/reconcile.py` →
  `pods/devices/claims.py` → `pods/steps/devices.py`.
- Which sandbox does a node get? `runtime/choice.py` → `runtime/shim/trial.py`; the interface:
  `runtime/shim/sandbox.py`.
- Who owns a traced pod's file? `runtime/tracer/files/rights.py` → `runtime/tracer/filesystem/notes.py` for an image,
  `runtime/tracer/filesystem/stored.py` for a volume; in archives: `localvolumes/noted.py`.
- Which real address has a traced socket? `runtime/tracer/sockets/addresses.py`, `node/linux/loopback.py`.
- How does the agent reach the files of containers' users? `node/linux/asroot.py`.
- What keeps the machine's folders and limits from pods? `node/linux/inheritance.py`.
- How are limits enforced and shown? `runtime/limiter.py`; systemd's scope: `runtime/delegation.py`; `/sys/fs/cgroup`:
  `runtime/shim/cgroup_view.py`.
- What does this machine give containers, and what would change that? `runtime/shim/probe.py` →
  `runtime/capabilities.py`, `runtime/remedies.py`.
- Where do a stand-in's writes go? `pods/steps/stand_in.py` → `runtime/shim/machine_layer.py`, or
  `runtime/tracer/filesystem/machine.py`.
- What does the node refuse to a tenant? `pods/confinement.py`; a stand-in's root: `images/confined.py`.
- What happens to a pod whose checkpoint or records are lost? `pods/salvage.py`, `pods/witnessed.py`.
- How does a process get its user with one id, and a pod its own ids? `runtime/shim/one_id.py`,
  `runtime/shim/own_ids.py`; which ids a node keeps: `localvolumes/ownership.py`.
- Where are a pod's Secrets and its `/dev/shm`? `pods/volumes/held.py`.
- How is a log line stored and found? `logs/store/collector.py` → `logs/store/store.py`; `kapi/server/loki/api.py` →
  `logs/store/scan.py`; LogQL: `kcore/logql/parser.py`.
"""
