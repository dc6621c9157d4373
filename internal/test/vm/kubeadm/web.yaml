apiVersion: v1
kind: Secret
metadata: {name: web}
stringData: {value: SECRET_VALUE}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  clusterIP: 10.96.0.80
  selector: {app: web}
  ports: [{port: 80}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: web
        image: nodelet.local/busybox:1
        # The write gives the metrics some page cache and disk I/O.
        command: [sh, -c, "dd if=/dev/zero of=/tmp/file bs=1M count=8 conv=fsync; echo listening; exec httpd -f -h /secret"]
        resources:
          limits: {cpu: 100m, memory: 64Mi}
        volumeMounts: [{name: secret, mountPath: /secret}]
      volumes: [{name: secret, secret: {secretName: web}}]
