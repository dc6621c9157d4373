# The tutorial's application: two pods, each with a web server and a worker.
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  strategy:
    rollingUpdate: {maxUnavailable: 1}
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
      annotations: {nodelet.dev/keep-empty-dirs: "true"} # swap images despite the init container
    spec:
      terminationGracePeriodSeconds: 2
      initContainers:
      - name: migrate-connections # only for the hot upgrade
        image: busybox:1.37
        command: [sysctl, -e, -w, net.ipv4.tcp_migrate_req=1]
        securityContext: {privileged: true}
      containers:
      - name: server
        image: busybox:1.36
        command: [sh, -c, "echo Hello > /tmp/index.html && exec httpd -f -p 8000 -h /tmp"]
        readinessProbe: {httpGet: {port: 8000}, periodSeconds: 2, timeoutSeconds: 5}
      - name: worker
        image: busybox:1.37
        command: [sleep, infinity]
