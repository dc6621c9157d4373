package support

import (
	"reflect"

	appsv1 "k8s.io/api/apps/v1"
)

// workloadTable is the part of the support table about workloads.
func workloadTable() map[string]Rules {
	history := ignoresSilently("to revert, apply the previous manifest", "revisionHistoryLimit")
	replicaSet := merge(supports("replicas", "selector", "minReadySeconds"),
		supportsWithDifference("a change updates the pods one by one", "template"))
	return map[string]Rules{
		"Deployment":      workloadRules(),
		"ReplicaSet":      workloadRules(),
		"StatefulSet":     workloadRules(),
		"DaemonSet":       workloadRules(),
		"Job":             workloadRules(),
		"CronJob":         workloadRules(),
		"PodTemplateSpec": supports("metadata", "spec"),
		"DeploymentSpec": merge(supports("selector", "template", "strategy", "minReadySeconds"), history,
			supportsWithDifference("adds or keeps old pods until the release is available", "replicas"),
			supportsWithDifference("starts its pods even if created paused", "paused"),
			supportsWithDifference("rolls back a failed revision", "progressDeadlineSeconds"),
			rejects("scheduling groups", "scheduling")),
		"DeploymentStrategy": supports("type", "rollingUpdate"),
		"RollingUpdateDeployment": merge(supports("maxUnavailable"),
			supportsWithDifference("one temporary pod, then updates in place; surges only if maxUnavailable is 0; "+
				"skips a surge that is unsafe or too big", "maxSurge")),
		"ReplicationController":     workloadRules(),
		"ReplicationControllerSpec": replicaSet,
		"ReplicaSetSpec":            replicaSet,
		"StatefulSetSpec": merge(history,
			supports("replicas", "selector", "template", "volumeClaimTemplates", "serviceName", "minReadySeconds", "ordinals"),
			supportsWithDifference("can be changed", "podManagementPolicy"),
			supportsWithDifference("a revert replaces failing pods at once; a recreated pod skips a stalled revision; "+
				"rolls back a failed revision", "updateStrategy"),
			Rules{"persistentVolumeClaimRetentionPolicy": {
				Level: Ignored, Reason: "claims are always retained; only `nodelet claims delete` deletes their data",
				accepts: onlyRetainPolicy(),
			}}),
		"StatefulSetUpdateStrategy": supports("type", "rollingUpdate"),
		"RollingUpdateStatefulSetStrategy": merge(supports("partition"),
			supportsWithDifference("starts the pods of a batch together", "maxUnavailable")),
		"StatefulSetOrdinals":     supports("start"),
		"DaemonSetSpec":           merge(supports("selector", "template", "updateStrategy", "minReadySeconds"), history),
		"DaemonSetUpdateStrategy": supports("type", "rollingUpdate"),
		"RollingUpdateDaemonSet": merge(supports("maxUnavailable"),
			supportsWithDifference("one temporary pod, then updates in place; skips a surge that is unsafe or too big", "maxSurge")),
		"JobSpec": merge(supports("parallelism", "completions", "completionMode", "suspend", "podReplacementPolicy"),
			supportsWithDifference("a change runs the Job again", "template"),
			supportsWithDifference("failure stops pods and keeps their logs; a deleted pod is replaced, not counted", "backoffLimit"),
			supportsWithDifference("failure stops pods and keeps their logs", "activeDeadlineSeconds"),
			supportsWithDifference("deletes the pods and keeps the result", "ttlSecondsAfterFinished"),
			ignoresSilently("pods are tracked by owner, not by label", "selector", "manualSelector"),
			rejects("Job failure policies", "podFailurePolicy", "backoffLimitPerIndex", "maxFailedIndexes"),
			rejects("Job success policies", "successPolicy"),
			rejects("Jobs of other controllers", "managedBy"), rejects("scheduling groups", "scheduling")),
		"CronJobSpec": supports("schedule", "timeZone", "startingDeadlineSeconds", "concurrencyPolicy", "suspend", "jobTemplate",
			"successfulJobsHistoryLimit", "failedJobsHistoryLimit"),
		"JobTemplateSpec": supports("metadata", "spec"),
	}
}

func workloadRules() Rules {
	return merge(supports("apiVersion", "kind", "metadata", "spec"), ignoresSilently("the node reports it", "status"))
}

// onlyRetainPolicy accepts a policy that never deletes claims.
func onlyRetainPolicy() valueFilter {
	return valueFilter{"Retain", func(_, v reflect.Value) bool {
		p, ok := reflect.TypeAssert[*appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy](v)
		retains := func(t appsv1.PersistentVolumeClaimRetentionPolicyType) bool {
			return t == "" || t == appsv1.RetainPersistentVolumeClaimRetentionPolicyType
		}
		return ok && retains(p.WhenDeleted) && retains(p.WhenScaled)
	}}
}
