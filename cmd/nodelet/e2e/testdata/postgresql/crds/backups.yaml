apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: clusterbackups.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: ClusterBackup, plural: clusterbackups}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
