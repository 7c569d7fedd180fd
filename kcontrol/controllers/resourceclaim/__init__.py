"""ResourceClaims: made from templates for pods, and released when their pods end.

Irreversible: a device is released once its pod has ended, or a read does not find the pod.
"""
