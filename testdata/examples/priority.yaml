# A PriorityClass and a pod that uses it. Pods with a higher priority are admitted first
# when not all pods fit, and evicted later under memory or disk pressure. The default is 0.
#
# `nodelet status payment -o yaml` shows the priority.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: important
value: 1000
description: For pods that customers need.
---
apiVersion: v1
kind: Pod
metadata:
  name: payment
spec:
  priorityClassName: important
  terminationGracePeriodSeconds: 2
  containers:
  - name: payment
    image: busybox:1.37
    command: ["sleep", "infinity"]
