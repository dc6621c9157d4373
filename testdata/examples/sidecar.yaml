# A native sidecar: an init container with `restartPolicy: Always`. It starts before the other
# containers, runs beside them, and stops after them. This one prints the log file of
# the application.
#
# `nodelet logs shop -c log-reader -f` follows the log file.
apiVersion: v1
kind: Pod
metadata:
  name: shop
spec:
  terminationGracePeriodSeconds: 2
  initContainers:
  - name: log-reader
    image: busybox:1.37
    restartPolicy: Always
    command: ["sh", "-c", "touch /log/shop.log && exec tail -f /log/shop.log"]
    volumeMounts:
    - name: log
      mountPath: /log
  containers:
  - name: shop
    image: busybox:1.37
    command: ["sh", "-c", "while true; do echo \"$(date) sold one item\" >> /log/shop.log; sleep 5; done"]
    volumeMounts:
    - name: log
      mountPath: /log
  volumes:
  - name: log
    emptyDir: {}
