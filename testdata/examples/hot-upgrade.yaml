# A hot upgrade replaces a sidecar without a gap. The pod gets two slots, `relay-1` and
# `relay-2`. The new version starts in the idle slot and takes over before the old one
# stops. This sidecar hands over through a file; a proxy would pass its listening socket.
#
# Change busybox:1.36 to busybox:1.37. `nodelet sidecarsets relay` shows the active slot,
# and `nodelet logs chat -c relay-2` prints the takeover. The application keeps running.
apiVersion: apps.kruise.io/v1beta1
kind: SidecarSet
metadata:
  name: relay
spec:
  selector:
    matchLabels:
      relayed: "yes"
  containers:
  - name: relay
    image: busybox:1.36
    upgradeStrategy:
      upgradeType: HotUpgrade
      hotUpgradeEmptyImage: busybox:1.35 # for the idle slot, which runs the same command
    command:
    - sh
    - -c
    - |
      trap 'exit 0' TERM
      # The slot with the higher version is the active one.
      if [ "$SIDECARSET_VERSION" -gt "$SIDECARSET_VERSION_ALT" ]; then
        ln -sf "$SIDECARSET_VERSION" /handover/active
        echo "Version $SIDECARSET_VERSION took over"
      fi
      touch /tmp/started
      while sleep 1; do
        if [ "$(readlink /handover/active)" = "$SIDECARSET_VERSION" ]; then echo Relaying; fi
      done
    lifecycle:
      postStart: # the old slot keeps running until this hook returns
        exec:
          command: ["sh", "-c", "until [ -e /tmp/started ]; do sleep 0.1; done"]
    volumeMounts:
    - name: handover
      mountPath: /handover
  volumes:
  - name: handover
    emptyDir: {}
---
apiVersion: v1
kind: Pod
metadata:
  name: chat
  labels:
    relayed: "yes"
spec:
  terminationGracePeriodSeconds: 2
  containers:
  - name: chat
    image: busybox:1.37
    command: ["sleep", "infinity"]
