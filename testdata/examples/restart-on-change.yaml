# nodelet restarts this container when a ConfigMap value in its environment changes. Without
# the annotation, the container keeps the old value.
#
# Change LOG_LEVEL in this file: `nodelet events worker` shows the restart, and
# `nodelet logs worker` prints the new value.
apiVersion: v1
kind: ConfigMap
metadata:
  name: worker
data:
  LOG_LEVEL: info
---
apiVersion: v1
kind: Pod
metadata:
  name: worker
  annotations:
    nodelet.dev/restart-on-change: "true"
spec:
  terminationGracePeriodSeconds: 2
  containers:
  - name: worker
    image: busybox:1.37
    command: ["sh", "-c", "echo The log level is $LOG_LEVEL && exec sleep infinity"]
    envFrom:
    - configMapRef:
        name: worker
