# Lifecycle hooks: postStart runs after the container starts, and preStop before it stops.
# nodelet kills the container if preStop and the shutdown together exceed
# terminationGracePeriodSeconds.
#
# Run `nodelet restart mail`. `nodelet logs mail -p` then prints the output of both hooks.
apiVersion: v1
kind: Pod
metadata:
  name: mail
spec:
  terminationGracePeriodSeconds: 10
  containers:
  - name: mail
    image: busybox:1.37
    command: ["sh", "-c", "trap 'echo Stopped; exit 0' TERM; while true; do sleep 1; done"]
    lifecycle:
      postStart:
        exec:
          command: ["sh", "-c", "echo postStart: accept mail > /proc/1/fd/1"]
      preStop:
        exec:
          command: ["sh", "-c", "echo preStop: send what is left > /proc/1/fd/1; sleep 1"]
