"""The list of controllers: to add one, write its folder and name it here."""

from kcontrol.controller import Controller, Loop
from kcontrol.controllers.attachdetach import reconcile as attachdetach
from kcontrol.controllers.bootstrap import reconcile as bootstrap
from kcontrol.controllers.certificates import pods as podcertificates
from kcontrol.controllers.certificates import reconcile as certificates
from kcontrol.controllers.clusterdns import reconcile as clusterdns
from kcontrol.controllers.clusterroleaggregation import reconcile as clusterroleaggregation
from kcontrol.controllers.cronjob import reconcile as cronjob
from kcontrol.controllers.daemonset import reconcile as daemonset
from kcontrol.controllers.deployment import reconcile as deployment
from kcontrol.controllers.deviceclass import reconcile as deviceclass
from kcontrol.controllers.devicetaint import reconcile as devicetaint
from kcontrol.controllers.disruption import reconcile as disruption
from kcontrol.controllers.endpoints import reconcile as endpoints
from kcontrol.controllers.endpointslice import reconcile as endpointslice
from kcontrol.controllers.endpointslicemirroring import reconcile as endpointslicemirroring
from kcontrol.controllers.ephemeralvolume import reconcile as ephemeralvolume
from kcontrol.controllers.federation import reconcile as federation
from kcontrol.controllers.gatewayclass import reconcile as gatewayclass
from kcontrol.controllers.gc import reconcile as gc
from kcontrol.controllers.horizontalpodautoscaler import reconcile as horizontalpodautoscaler
from kcontrol.controllers.job import orphans
from kcontrol.controllers.job import reconcile as job
from kcontrol.controllers.legacytokens import reconcile as legacytokens
from kcontrol.controllers.loadbalancer import reconcile as loadbalancer
from kcontrol.controllers.localstorage import attributes, provision, recycle, snapshots, stores
from kcontrol.controllers.namespace import reconcile as namespace
from kcontrol.controllers.networkpolicy import reconcile as networkpolicy
from kcontrol.controllers.nodeipam import reconcile as nodeipam
from kcontrol.controllers.nodelifecycle import reconcile as nodelifecycle
from kcontrol.controllers.nodettl import reconcile as nodettl
from kcontrol.controllers.podgc import reconcile as podgc
from kcontrol.controllers.policystatus import reconcile as policystatus
from kcontrol.controllers.replicaset import reconcile as replicaset
from kcontrol.controllers.replicationcontroller import reconcile as replicationcontroller
from kcontrol.controllers.resourceclaim import reconcile as resourceclaim
from kcontrol.controllers.resourcequota import reconcile as resourcequota
from kcontrol.controllers.rootca import reconcile as rootca
from kcontrol.controllers.serviceaccount import reconcile as serviceaccount
from kcontrol.controllers.servicecidr import reconcile as servicecidr
from kcontrol.controllers.statefulset import reconcile as statefulset
from kcontrol.controllers.storagemigration import reconcile as storagemigration
from kcontrol.controllers.tainteviction import reconcile as tainteviction
from kcontrol.controllers.tokens import reconcile as tokens
from kcontrol.controllers.volumebinder import reconcile as volumebinder
from kcontrol.controllers.volumeprotection import reconcile as volumeprotection

CONTROLLERS: tuple[Controller | Loop, ...] = (
    federation.run,
    namespace.reconcile,
    serviceaccount.reconcile,
    rootca.reconcile,
    nodeipam.reconcile,
    nodelifecycle.run,
    tainteviction.reconcile,
    replicaset.reconcile,
    replicationcontroller.reconcile,
    deployment.reconcile,
    daemonset.reconcile,
    statefulset.reconcile,
    job.reconcile,
    orphans.reconcile,
    cronjob.reconcile,
    disruption.reconcile,
    disruption.take_back,
    resourcequota.reconcile,
    horizontalpodautoscaler.reconcile,
    endpoints.reconcile,
    endpointslice.reconcile,
    endpointslicemirroring.reconcile,
    servicecidr.reconcile,
    clusterdns.reconcile,
    loadbalancer.reconcile,
    networkpolicy.publish,
    networkpolicy.report,
    volumebinder.bind_claims,
    volumebinder.keep_volumes,
    volumebinder.expand,
    provision.reconcile,
    attributes.modify,
    recycle.reconcile,
    snapshots.bind,
    snapshots.keep_content,
    stores.assign,
    stores.publish,
    volumeprotection.protect_claims,
    volumeprotection.protect_volumes,
    volumeprotection.protect_classes,
    ephemeralvolume.reconcile,
    attachdetach.reconcile,
    resourceclaim.provide,
    resourceclaim.release,
    devicetaint.follow_slices,
    devicetaint.follow_rules,
    deviceclass.reconcile,
    certificates.approve,
    certificates.sign,
    certificates.clean,
    podcertificates.publish,
    podcertificates.clean,
    clusterroleaggregation.reconcile,
    tokens.reconcile,
    legacytokens.run,
    bootstrap.sign,
    bootstrap.clean,
    gatewayclass.reconcile,
    nodettl.reconcile,
    policystatus.reconcile,
    storagemigration.reconcile,
    podgc.run,
    gc.run,
)
