"""The API server.

These deliberate differences from Kubernetes are too small for docs/reference/divergences.md:

- An amount that is rewritten in another notation (`1Gi` as `1073741824`) raises `metadata.generation`; upstream
  compares the amounts. Reason: the generation follows the stored JSON.
- CEL: quantities end at 2⁶³−1, `true` and `1` are the same map key, and some errors have our own wording. The
  `authorizer`'s `labelSelector()` changes nothing. Reason: numbers and maps are Python's, and no authorizer uses
  labels.
- An invalid client certificate fails the TLS handshake. An unknown method, malformed chunks or a header line over 64
  KiB get a plain-text 400. A header that is not UTF-8 gets 400. Reason: OpenSSL and the HTTP parser decide first;
  names from headers are stored as text.
- The watch event of a write follows its answer on HTTP/1.1. On HTTP/2 the answer waits up to 10 ms for it. Upstream
  sends the event first in most cases. Reason: a Go controller with a stale cache would meet more conflicts.
- An apply to a subresource of a missing object gets 404 in every release, also if its body is not YAML. 1.37 checks
  the body first. Reason: one order serves all releases.
- When a CRD changes, watches of its kind end after 1 s. Reason: the schema of their objects has changed.
- Grouped resources are stored under `/registry/<group>/<resource>/…`, and one watch of the store feeds all caches.
  Reason: two groups may have a resource of one name, and one stream is cheaper.
- OpenAPI does not describe `/version`, the OpenID paths and the lists of groups and versions. v2 leaves out
  aggregated APIs, and writes shared parameters out. Discovery has no `serverAddressByClientCIDRs`. Reason: v3 links
  to aggregated documents, and clients keep the address that they connected to.
- In priority and fairness, a request needs a place in an event-loop iteration besides its seat. Flows are served
  round robin, new ones first, not by virtual time. A wide request costs its flow one round per seat, and a write
  takes one seat whatever its watchers. Leases of nodes and controllers and node status never wait. `Retry-After` is 1
  s, and `dump_queues` shows no executing requests. Reason: the server has one thread, which a flood of reads would
  otherwise fill; see `kapi.flow`.
- Use of a legacy ServiceAccount token is recorded only on its Secret (`kubernetes.io/legacy-token-last-used`),
  without a warning, audit annotation or metric. Reason: authenticators see the token, not the request.
- The modes of constrained impersonation are tried in a fixed order, before plain `impersonate`, and no result is
  cached. Reason: upstream first tries the mode that last worked for the user, so its audit events and refusals vary.
- A server certificate with its issuer's subject (or none) and no key identifiers is accepted only if an authority of
  the bundle without name constraints signed it directly, and it is no authority itself. The authority's dates are
  checked at the first connection only. `kctl`'s plain requests refuse it. Reason: OpenSSL treats it as self-signed,
  so the signature is checked separately.
- Also before 1.37, reviews of tokens and of access reach no webhook. Reason: a failing webhook would lock every user
  out.
- ResourceQuota keeps reservations in an annotation (`quota.kubeling.dev/pending`), until the controller has seen
  their objects. Reason: quota stays exact across API servers without a lock.
- A claim's missing right or admin-access label is reported only once the claim is otherwise valid. A taint's default
  `timeAdded` has no field manager. Reason: admission does both, because a kind's own rules have no user, namespace or
  clock.
- `kubernetes_feature_enabled` has no label `stage`, and lists only Kubeling's gates. Reason: the table of gates has
  no stages.
- The API server's request metrics count requests for local resources, not health checks, discovery or aggregated
  APIs. The SLI histogram includes the time of webhooks. The scheduler's durations end at its decision, before the
  binding is written. Reason: each is measured at one place, at no further cost per request.
- A node's serving certificate is approved without a person if it has the node's own name, and no address of another
  node, API server or Service. Reason: nodes join without manual approval.
- Pods have the selectable field `kubeling.dev/simulator`. Reason: a simulator watches the pods of all its nodes at
  once.
"""
