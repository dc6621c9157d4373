# One pod on each node, with a Secret in a volume and in the environment.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: client}
spec:
  selector:
    matchLabels: {app: client}
  template:
    metadata:
      labels: {app: client}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: client
          image: nodelet.local/busybox:1
          command: [sh, -c, 'trap exit TERM; echo "started on $NODE"; sleep 86400 & wait']
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: PASSWORD, valueFrom: {secretKeyRef: {name: password, key: password}}}
          volumeMounts: [{name: password, mountPath: /secret}]
      volumes: [{name: password, secret: {secretName: password}}]
