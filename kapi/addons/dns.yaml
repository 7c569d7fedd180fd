# The settings of the node agents' name servers: docs/run/dns.md.
apiVersion: v1
kind: ConfigMap
metadata: {name: coredns, namespace: kube-system}
data:
  Corefile: |
    # The node agents follow hosts, rewrite and forward. A change needs no restart.
    .:53 {
        errors
        health
        ready
        kubernetes cluster.local in-addr.arpa ip6.arpa {
           pods insecure
           fallthrough in-addr.arpa ip6.arpa
        }
        forward . /etc/resolv.conf
        loop
        reload
        loadbalance
    }
