# A PersistentVolumeClaim: a directory on this machine that outlives the pod and this
# file. `nodelet claims` shows it, and only `nodelet claims delete` erases it.
#
# `nodelet logs counter` prints how often the container has started. Delete the Pod from
# this file, but keep the claim, and add the Pod again: the count continues.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: counter
spec:
  accessModes: ["ReadWriteOnce"]
  resources:
    requests:
      storage: 100Mi
---
apiVersion: v1
kind: Pod
metadata:
  name: counter
spec:
  terminationGracePeriodSeconds: 2
  containers:
  - name: counter
    image: busybox:1.37
    command: ["sh", "-c", "date >> /data/starts && echo Start number $(wc -l < /data/starts) && exec sleep infinity"]
    volumeMounts:
    - name: data
      mountPath: /data
  volumes:
  - name: data
    persistentVolumeClaim:
      claimName: counter
