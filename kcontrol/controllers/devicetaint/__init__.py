"""Device taints: pods leave the devices whose NoExecute taints their claims do not (or no longer) tolerate.

Irreversible: a pod is evicted after a read of the device's slice or rule.
"""
