# Each start of the container appends a line.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: db
          image: registry.k8s.io/e2e-test-images/busybox:1.36.1-1
          command: [sh, -c, echo start >>/data/starts; exec sleep 3600]
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {storageClassName: csi, accessModes: [ReadWriteOnce], resources: {requests: {storage: 7Mi}}}
