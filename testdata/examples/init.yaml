# An init container writes a file to a volume. The web server starts after the init
# container has completed, and serves the file.
#
# `nodelet events site` shows the order; `nodelet logs site -c write-page` prints the init
# container's output.
apiVersion: v1
kind: Pod
metadata:
  name: site
spec:
  terminationGracePeriodSeconds: 2
  initContainers:
  - name: write-page
    image: busybox:1.37
    command: ["sh", "-c", "echo Welcome > /www/index.html && ls -l /www"]
    volumeMounts:
    - name: www
      mountPath: /www
  containers:
  - name: server
    image: busybox:1.37
    command: ["httpd", "-f", "-p", "8080", "-h", "/www"]
    volumeMounts:
    - name: www
      mountPath: /www
      readOnly: true
  volumes:
  - name: www
    emptyDir: {}
