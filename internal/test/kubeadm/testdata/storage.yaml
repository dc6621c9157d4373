# A pod with a local volume whose path is missing at first, and with a CSI claim that no container mounts.
apiVersion: v1
kind: PersistentVolume
metadata:
  name: disk
  annotations: {pv.beta.kubernetes.io/gid: "3000"}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  local: {path: /mnt/disk/data}
  nodeAffinity:
    required:
      nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [worker]}]}]
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: remote}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  csi: {driver: disks.example.com, volumeHandle: one}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: disk}
spec: {volumeName: disk, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: remote}
spec: {volumeName: remote, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: storage}
spec:
  restartPolicy: Never
  securityContext: {runAsUser: 1000, runAsGroup: 1000, fsGroup: 2000}
  containers:
    - name: main
      image: nodelet.local/busybox:1
      command: [sh, -ec, 'touch /data/file; stat -c "%A %g" /data; id -G | xargs -n 1 | sort | xargs']
      volumeMounts: [{name: disk, mountPath: /data}]
  volumes:
    - {name: disk, persistentVolumeClaim: {claimName: disk}}
    - {name: unused, persistentVolumeClaim: {claimName: remote}}
