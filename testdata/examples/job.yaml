# A pod that runs to completion. It does not run again, even after a reboot. nodelet
# restarts a failed container unless restartPolicy is Never. For a Job, see database.yaml.
#
# `nodelet status` shows the pod as Completed; `nodelet logs report` prints the result.
apiVersion: v1
kind: Pod
metadata:
  name: report
spec:
  restartPolicy: OnFailure
  containers:
  - name: report
    image: busybox:1.37
    command: ["sh", "-c", "seq 1 100 | awk '{sum += $1} END {print \"The sum is\", sum}'"]
