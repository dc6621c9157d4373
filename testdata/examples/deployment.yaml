# A Deployment of two web servers, `site-0` and `site-1`. A rolling update replaces them one
# at a time, so the site stays available.
#
# Change the text of the page: `nodelet rollout status deployment/site` shows the progress.
# `nodelet restart deployment/site` performs a rolling restart.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: site
spec:
  replicas: 2
  minReadySeconds: 2
  selector:
    matchLabels:
      app: site
  template:
    metadata:
      labels:
        app: site
    spec:
      terminationGracePeriodSeconds: 2
      containers:
      - name: server
        image: busybox:1.37
        command: ["sh", "-c", "mkdir -p /www && echo Version 1 > /www/index.html && exec httpd -f -p 8080 -h /www"]
        ports:
        - name: http
          containerPort: 8080
        readinessProbe:
          httpGet:
            path: /
            port: http
          periodSeconds: 2
