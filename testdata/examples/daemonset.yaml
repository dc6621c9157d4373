# A DaemonSet runs one pod if its node selector matches this machine. This one reports
# the load of the node.
#
# `nodelet status daemonset/load` shows the pod, and `nodelet logs load-0` prints the load.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: load
spec:
  selector:
    matchLabels:
      app: load
  template:
    metadata:
      labels:
        app: load
    spec:
      nodeSelector:
        kubernetes.io/os: linux
      terminationGracePeriodSeconds: 2
      containers:
      - name: reporter
        image: busybox:1.37
        command: ["sh", "-c", "while true; do echo Load of $NODE: $(cat /proc/loadavg); sleep 10; done"]
        env:
        - name: NODE
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
