# The objects that pods.yaml uses. Claims are bound by name, so no provisioner is needed.
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: test.csi.nodelet.dev}
spec: {attachRequired: false, podInfoOnMount: true, fsGroupPolicy: File, volumeLifecycleModes: [Persistent, Ephemeral]}
---
apiVersion: v1
kind: List
items:
  - <<: &volume {apiVersion: v1, kind: PersistentVolume}
    metadata: {name: pv-local}
    spec:
      <<: &size {capacity: {storage: 1Mi}, accessModes: [ReadWriteOnce]}
      local: {path: /mnt/surface/local}
      nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]}}
  - <<: *volume
    metadata: {name: pv-host}
    spec:
      <<: *size
      hostPath: {path: /mnt/surface/host-pv}
  - <<: *volume
    metadata: {name: pv-nfs}
    spec:
      <<: *size
      nfs: {server: nfs.invalid, path: /mnt/surface/nfs-pv}
      mountOptions: [nfsvers=4.1, hard]
  - <<: *volume
    metadata: {name: pv-csi}
    spec:
      <<: *size
      csi: {driver: test.csi.nodelet.dev, volumeHandle: data, fsType: ext4, volumeAttributes: {tier: fast}}
      mountOptions: [noatime]
  - <<: *volume
    metadata: {name: pv-read-only}
    spec:
      <<: *size
      csi: {driver: test.csi.nodelet.dev, volumeHandle: read-only}
  - <<: *volume
    metadata: {name: pv-block}
    spec:
      <<: *size
      csi: {driver: test.csi.nodelet.dev, volumeHandle: block}
      volumeMode: Block
  - <<: *volume
    metadata: {name: pv-generic}
    spec:
      <<: *size
      csi: {driver: test.csi.nodelet.dev, volumeHandle: generic}
  - <<: &claim {apiVersion: v1, kind: PersistentVolumeClaim}
    metadata: {name: local}
    spec:
      <<: &request {resources: {requests: {storage: 1Mi}}, accessModes: [ReadWriteOnce]}
      volumeName: pv-local
  - {<<: *claim, metadata: {name: host}, spec: {<<: *request, volumeName: pv-host}}
  - {<<: *claim, metadata: {name: nfs}, spec: {<<: *request, volumeName: pv-nfs}}
  - {<<: *claim, metadata: {name: csi}, spec: {<<: *request, volumeName: pv-csi}}
  - {<<: *claim, metadata: {name: read-only}, spec: {<<: *request, volumeName: pv-read-only}}
  - {<<: *claim, metadata: {name: block}, spec: {<<: *request, volumeName: pv-block, volumeMode: Block}}
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: files}, data: {key: value}}
  - {apiVersion: v1, kind: Secret, metadata: {name: files}, stringData: {key: value}}
