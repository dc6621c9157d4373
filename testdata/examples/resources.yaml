# Requests and limits. The pod starts when its requests fit on the machine. The kernel
# throttles the container at its CPU limit, and kills it if it exceeds its memory limit.
#
# Change the limits in this file: they apply without a restart, and `nodelet events encoder`
# shows the resize.
apiVersion: v1
kind: Pod
metadata:
  name: encoder
spec:
  terminationGracePeriodSeconds: 2
  containers:
  - name: encoder
    image: busybox:1.37
    command: ["sh", "-c", "echo $CPU_LIMIT thousandths of a CPU, $MEMORY_LIMIT MiB of memory && exec sleep infinity"]
    env:
    - name: CPU_LIMIT
      valueFrom:
        resourceFieldRef:
          resource: limits.cpu
          divisor: 1m
    - name: MEMORY_LIMIT
      valueFrom:
        resourceFieldRef:
          resource: limits.memory
          divisor: 1Mi
    resources:
      requests:
        cpu: 10m
        memory: 16Mi
      limits:
        cpu: 200m
        memory: 64Mi
