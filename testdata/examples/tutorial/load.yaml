# The tutorial's client: at most 20 requests a second and 36000 in total, without retries.
apiVersion: v1
kind: Pod
metadata: {name: load}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  containers:
  - name: load
    image: busybox:1.37
    command:
    - sh
    - -c
    - |
      failed=0
      for sent in $(seq 36000); do
        [ "$(wget -qO- http://web)" = Hello ] || failed=$((failed + 1))
        echo "$sent requests, $failed failed"
        sleep 0.05
      done
