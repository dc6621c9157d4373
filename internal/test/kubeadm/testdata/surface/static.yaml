apiVersion: v1
kind: Pod
metadata: {name: static}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
      image: nodelet.local/busybox:1
      command: [sh, -c, "trap exit TERM; sleep 3600 & wait"]
      env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
