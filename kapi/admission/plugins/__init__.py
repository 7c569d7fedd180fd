"""The plugins and their order. Order is policy, so it is written down here and nowhere else."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial

from kapi.admission.celauthz import Decisions
from kapi.admission.chain import AdmissionChain, FindKind
from kapi.admission.matching import Equivalents, Static, WriteMatcher
from kapi.admission.plugins.always_pull_images import AlwaysPullImages
from kapi.admission.plugins.certificates import (
    CertificateApproval,
    CertificateRequests,
    CertificateSigning,
    CertificateSubjectRestriction,
)
from kapi.admission.plugins.claim_resize import ClaimResize
from kapi.admission.plugins.default_classes import DefaultIngressClass, DefaultStorageClass
from kapi.admission.plugins.default_toleration_seconds import DefaultTolerationSeconds
from kapi.admission.plugins.deny_external_ips import DenyServiceExternalIPs
from kapi.admission.plugins.devices import DeviceRights, DeviceTaintTimes
from kapi.admission.plugins.fault_rules import FaultRuleCheck
from kapi.admission.plugins.in_process import InProcess
from kapi.admission.plugins.limit_ranger import LimitRanger
from kapi.admission.plugins.localhost_endpoints import LocalhostEndpoints
from kapi.admission.plugins.machine_programs import MachinePrograms
from kapi.admission.plugins.mutating_policy import MutatingPolicies
from kapi.admission.plugins.namespace_lifecycle import NamespaceLifecycle
from kapi.admission.plugins.node_restriction import NodeRestriction
from kapi.admission.plugins.owner_references import OwnerReferences
from kapi.admission.plugins.pod_certificates import ClusterTrustBundleAttest, PodCertificateSigning
from kapi.admission.plugins.pod_resize import NodeDeclaredFeatureValidator, PodResizeValidator
from kapi.admission.plugins.pod_security import PodSecurity
from kapi.admission.plugins.priority import Priority
from kapi.admission.plugins.rbac_escalation import RbacEscalation
from kapi.admission.plugins.resource_quota import ResourceQuota
from kapi.admission.plugins.runtime_class import RuntimeClass
from kapi.admission.plugins.service_account import ServiceAccount
from kapi.admission.plugins.storage_protection import StorageProtection
from kapi.admission.plugins.taint_nodes import TaintNodesByCondition
from kapi.admission.plugins.token_secret import TokenSecret
from kapi.admission.plugins.topology_labels import PodTopologyLabels
from kapi.admission.plugins.validating_policy import ValidatingPolicies
from kapi.admission.plugins.webhooks import MutatingWebhooks, ValidatingWebhooks
from kapi.admission.podsecurity.settings import PodSecuritySettings
from kapi.admission.policies import find_param_kind
from kapi.admission.switches import PluginSwitches
from kapi.admission.typechecking import TypeChecking
from kapi.admission.webhooks.client import WebhookClient
from kapi.authn.tokens import TokenIssuer
from kapi.authz.rbac import Rbac
from kapi.authz.union import Authorizers
from kapi.registry.kind import Kind
from kapi.registry.normal import SchemaConformer
from kapi.storage.cache import Cache
from kapi.storage.delayed import DelayedCopy
from kapi.worker import Worker
from kcore.contracts.pace import KUBERNETES_PACE, PaceName
from kcore.env import Env
from kcore.features.gates import Gates
from kcore.meta.gvk import Resource
from kcore.meta.schema import Node


@dataclass(frozen=True, slots=True)
class Needs:
    """The parts of the server that plugins may use."""

    cache: Cache
    env: Env
    worker: Worker
    authz: Authorizers
    rbac: Rbac
    tokens: TokenIssuer
    find_kind: FindKind
    find_resource: Callable[[str, str, str], Kind | None]
    """A function that finds the kind of a group, version and plural."""
    equivalents: Equivalents
    webhooks: WebhookClient
    conform: SchemaConformer
    node: Callable[[Resource], Node]
    """The structural schema of a type, by which apply configurations of policies merge."""
    kinds: Iterable[Kind]
    gates: Gates
    static: Static
    policies: Cache | DelayedCopy
    definitions: Cache | DelayedCopy
    """The source of the CRDs that policies know as a paramKind."""
    mutable_definitions: Cache | DelayedCopy
    """The source of the CRDs whose objects mutating policies can change."""
    pod_security: PodSecuritySettings
    pace: PaceName
    requires_default_account: bool


def chain(needs: Needs, switches: PluginSwitches) -> AdmissionChain:
    """Build the admission chain from the enabled plugins. Raises BadSetting, BadModule."""
    cache = needs.cache
    authz = needs.authz
    selection = WriteMatcher(cache, needs.equivalents, needs.static, needs.policies)
    decisions = partial(Decisions, authz, needs.worker)
    find_param = partial(find_param_kind, needs.find_kind, needs.definitions)
    return AdmissionChain(
        switches.chosen(
            (
                NamespaceLifecycle(cache),
                DeviceTaintTimes(needs.env),
                DeviceRights(cache, authz, needs.gates),
                LimitRanger(cache),
                ServiceAccount(cache, needs.env, requires_default=needs.requires_default_account),
                TokenSecret(cache, needs.tokens),
                NodeRestriction(cache, authz, needs.gates),
                TaintNodesByCondition(),
                AlwaysPullImages(),
                PodSecurity(cache, needs.gates, needs.pod_security),
                MachinePrograms(switches.machine_programs_remedy),
                Priority(cache),
                DefaultTolerationSeconds(),
                DefaultStorageClass(cache),
                StorageProtection(),
                OwnerReferences(authz, needs.find_kind),
                ClaimResize(cache),
                RuntimeClass(cache),
                CertificateRequests(),
                CertificateApproval(authz),
                CertificateSigning(authz),
                ClusterTrustBundleAttest(authz),
                PodCertificateSigning(authz, needs.env),
                CertificateSubjectRestriction(),
                DefaultIngressClass(cache),
                DenyServiceExternalIPs(),
                LocalhostEndpoints(cache),
                PodTopologyLabels(cache),
                NodeDeclaredFeatureValidator(cache, needs.gates),
                PodResizeValidator(cache, needs.gates),
                FaultRuleCheck(cache, needs.kinds),
                RbacEscalation(authz, needs.rbac, needs.worker),
                InProcess.load(switches.modules),
                MutatingPolicies(
                    cache,
                    find_param,
                    decisions,
                    conform=needs.conform,
                    node=needs.node,
                    selection=selection,
                    definitions=needs.mutable_definitions,
                ),
                MutatingWebhooks(
                    cache, needs.env, needs.webhooks, decisions, selection=selection, conform=needs.conform
                ),
                ValidatingPolicies(
                    cache,
                    find_param,
                    decisions,
                    selection=selection,
                    gates=needs.gates,
                    checking=TypeChecking(needs.find_resource, needs.node, needs.gates),
                ),
                ValidatingWebhooks(cache, needs.env, needs.webhooks, decisions, selection=selection),
                ResourceQuota(cache, needs.env, needs.gates, follows_status=needs.pace == KUBERNETES_PACE),
            ),
            needs.gates,
        )
    )
