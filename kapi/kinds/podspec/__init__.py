"""Defaults, validation and warnings of a pod spec, shared by Pods and all pod templates."""
