"""The API resources that the controllers and the scheduler use beyond those that all components know."""

from kcore.meta.gvk import Resource

CONTROLLERREVISIONS = Resource('apps', 'v1', 'controllerrevisions', 'ControllerRevision')
DAEMONSETS = Resource('apps', 'v1', 'daemonsets', 'DaemonSet')
STATEFULSETS = Resource('apps', 'v1', 'statefulsets', 'StatefulSet')
REPLICATIONCONTROLLERS = Resource('', 'v1', 'replicationcontrollers', 'ReplicationController')
JOBS = Resource('batch', 'v1', 'jobs', 'Job')
CRONJOBS = Resource('batch', 'v1', 'cronjobs', 'CronJob')
PODDISRUPTIONBUDGETS = Resource('policy', 'v1', 'poddisruptionbudgets', 'PodDisruptionBudget')
RESOURCEQUOTAS = Resource('', 'v1', 'resourcequotas', 'ResourceQuota')
STORAGECLASSES = Resource('storage.k8s.io', 'v1', 'storageclasses', 'StorageClass', namespaced=False)
CSISTORAGECAPACITIES = Resource('storage.k8s.io', 'v1', 'csistoragecapacities', 'CSIStorageCapacity')
HORIZONTALPODAUTOSCALERS = Resource('autoscaling', 'v2', 'horizontalpodautoscalers', 'HorizontalPodAutoscaler')
CERTIFICATESIGNINGREQUESTS = Resource(
    'certificates.k8s.io', 'v1', 'certificatesigningrequests', 'CertificateSigningRequest', namespaced=False
)
CLUSTERROLES = Resource('rbac.authorization.k8s.io', 'v1', 'clusterroles', 'ClusterRole', namespaced=False)
