# A SidecarSet injects a container into each pod with the label `monitored: "yes"`. When you
# change its image, nodelet replaces only that container, one pod at a time.
#
# `nodelet sidecarsets monitor` shows the pods, and `nodelet logs guestbook -c monitor`
# prints the sidecar's output.
apiVersion: apps.kruise.io/v1beta1
kind: SidecarSet
metadata:
  name: monitor
spec:
  selector:
    matchLabels:
      monitored: "yes"
  containers:
  - name: monitor
    image: busybox:1.37
    command:
    - sh
    - -c
    - |
      while sleep 5; do
        wget -q -O /dev/null http://127.0.0.1:8080 && echo "The server answers" || echo "No answer"
      done
  updateStrategy:
    maxUnavailable: 1
---
apiVersion: v1
kind: Pod
metadata:
  name: guestbook
  labels:
    monitored: "yes"
spec:
  terminationGracePeriodSeconds: 2
  containers:
  - name: server
    image: busybox:1.37
    command: ["sh", "-c", "mkdir -p /www && echo Guests > /www/index.html && exec httpd -f -p 8080 -h /www"]
