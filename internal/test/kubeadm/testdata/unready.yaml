# Five probes that fail every second, so that the pod soon reaches the limit of its events.
apiVersion: v1
kind: Pod
metadata: {name: unready}
spec:
  nodeName: worker
  terminationGracePeriodSeconds: 1
  containers:
    - &container
      name: a
      image: nodelet.local/busybox:1
      command: [sleep, "86400"]
      readinessProbe: {tcpSocket: {port: 81}, periodSeconds: 1}
    - {<<: *container, name: b}
    - {<<: *container, name: c}
    - {<<: *container, name: d}
    - {<<: *container, name: e}
