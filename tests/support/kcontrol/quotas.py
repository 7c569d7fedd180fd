"""Counts a quota's usage over given objects."""

from kcontrol.controllers.resourcequota.plan import Usage


def used(quota: dict, counted: dict[str, list[dict]]) -> dict[str, str]:
    """The quota's `status.used`. `counted` has the namespace's objects by the name of their resource."""
    usage = Usage(quota, counted)
    for resource, objects in counted.items():
        for number, obj in enumerate(objects):
            usage.put(resource, str(number), obj)
    return usage.used()
