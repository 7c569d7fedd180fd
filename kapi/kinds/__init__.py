"""The list of every built-in kind. Each kind is declared in a file of its own."""

from kapi.kinds.admissionregistration import (
    mutatingadmissionpolicy,
    mutatingadmissionpolicybinding,
    mutatingwebhookconfiguration,
    validatingadmissionpolicy,
    validatingadmissionpolicybinding,
    validatingwebhookconfiguration,
)
from kapi.kinds.apiextensions import customresourcedefinition
from kapi.kinds.apiregistration import apiservice
from kapi.kinds.apps import controllerrevision, daemonset, deployment, replicaset, statefulset
from kapi.kinds.authentication import selfsubjectreview, tokenreview
from kapi.kinds.authorization import (
    localsubjectaccessreview,
    selfsubjectaccessreview,
    selfsubjectrulesreview,
    subjectaccessreview,
)
from kapi.kinds.autoscaling import horizontalpodautoscaler, horizontalpodautoscaler_v1
from kapi.kinds.batch import cronjob, job
from kapi.kinds.certificates import certificatesigningrequest, clustertrustbundle, podcertificaterequest
from kapi.kinds.coordination import lease
from kapi.kinds.core import (
    binding,
    componentstatus,
    configmap,
    endpoints,
    event,
    limitrange,
    namespace,
    persistentvolume,
    persistentvolumeclaim,
    pod,
    podtemplate,
    replicationcontroller,
    resourcequota,
    secret,
    service,
    serviceaccount,
)
from kapi.kinds.core import (
    node as core_node,
)
from kapi.kinds.discovery import endpointslice
from kapi.kinds.events import event as events_event
from kapi.kinds.flowcontrol import flowschema, prioritylevelconfiguration
from kapi.kinds.metrics import nodemetrics, podmetrics
from kapi.kinds.networking import ingress, ingressclass, ipaddress, networkpolicy, servicecidr
from kapi.kinds.node import runtimeclass
from kapi.kinds.policy import poddisruptionbudget
from kapi.kinds.rbac import clusterrole, clusterrolebinding, role, rolebinding
from kapi.kinds.resource import deviceclass, devicetaintrule, resourceclaim, resourceclaimtemplate, resourceslice
from kapi.kinds.scheduling import priorityclass
from kapi.kinds.storage import (
    csidriver,
    csinode,
    csistoragecapacity,
    storageclass,
    volumeattachment,
    volumeattributesclass,
)
from kapi.kinds.storagemigration import storageversionmigration
from kapi.registry.kind import Kind

KINDS: tuple[Kind, ...] = (
    namespace.KIND,
    core_node.KIND,
    pod.KIND,
    service.KIND,
    configmap.KIND,
    secret.KIND,
    serviceaccount.KIND,
    endpoints.KIND,
    event.KIND,
    events_event.KIND,
    persistentvolume.KIND,
    persistentvolumeclaim.KIND,
    resourcequota.KIND,
    limitrange.KIND,
    podtemplate.KIND,
    replicationcontroller.KIND,
    deployment.KIND,
    replicaset.KIND,
    statefulset.KIND,
    daemonset.KIND,
    controllerrevision.KIND,
    job.KIND,
    cronjob.KIND,
    horizontalpodautoscaler.KIND,
    horizontalpodautoscaler_v1.KIND,
    poddisruptionbudget.KIND,
    ingress.KIND,
    ingressclass.KIND,
    networkpolicy.KIND,
    ipaddress.KIND,
    servicecidr.KIND,
    endpointslice.KIND,
    lease.KIND,
    priorityclass.KIND,
    storageclass.KIND,
    csidriver.KIND,
    csinode.KIND,
    csistoragecapacity.KIND,
    volumeattachment.KIND,
    volumeattributesclass.KIND,
    storageversionmigration.KIND,
    role.KIND,
    rolebinding.KIND,
    clusterrole.KIND,
    clusterrolebinding.KIND,
    certificatesigningrequest.KIND,
    clustertrustbundle.KIND,
    podcertificaterequest.KIND,
    runtimeclass.KIND,
    deviceclass.KIND,
    devicetaintrule.KIND,
    resourceclaim.KIND,
    resourceclaimtemplate.KIND,
    resourceslice.KIND,
    customresourcedefinition.KIND,
    apiservice.KIND,
)
"""Stored kinds, served by the generic registry."""

VIRTUAL: tuple[Kind, ...] = (
    binding.KIND,
    tokenreview.KIND,
    selfsubjectreview.KIND,
    subjectaccessreview.KIND,
    selfsubjectaccessreview.KIND,
    selfsubjectrulesreview.KIND,
    localsubjectaccessreview.KIND,
    nodemetrics.KIND,
    nodemetrics.V1,
    podmetrics.KIND,
    podmetrics.V1,
    componentstatus.KIND,
)
"""Kinds whose objects are computed for each request and never stored. Each needs its own handler."""

GOVERNING: tuple[Kind, ...] = (
    mutatingwebhookconfiguration.KIND,
    validatingwebhookconfiguration.KIND,
    mutatingadmissionpolicy.KIND,
    mutatingadmissionpolicybinding.KIND,
    validatingadmissionpolicy.KIND,
    validatingadmissionpolicybinding.KIND,
    flowschema.KIND,
    prioritylevelconfiguration.KIND,
)
"""Kinds that change how the server itself behaves.

Only a server that enforces them may serve them: a webhook configuration that is stored but never called would be a
security hole.
"""
