# Two pods that record each of their starts on the worker.
apiVersion: v1
kind: Pod
metadata: {name: kept}
spec:
  nodeName: worker
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
      image: nodelet.local/busybox:1
      command: [sh, -c, 'echo kept >> /share/starts; exec sleep 86400']
      volumeMounts: [{name: share, mountPath: /share}]
  volumes: [{name: share, hostPath: {path: /mnt/boot, type: DirectoryOrCreate}}]
---
apiVersion: v1
kind: Pod
metadata: {name: replaced}
spec:
  nodeName: worker
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
      image: nodelet.local/busybox:1
      command: [sh, -c, 'echo replaced >> /share/starts; exec sleep 86400']
      volumeMounts: [{name: share, mountPath: /share}]
  volumes: [{name: share, hostPath: {path: /mnt/boot, type: DirectoryOrCreate}}]
