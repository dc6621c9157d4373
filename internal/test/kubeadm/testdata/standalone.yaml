apiVersion: config.nodelet.dev/v1alpha1
kind: NodeletConfiguration
# The disk is the host's, and no image can be pulled again.
evictionHard: {memory.available: 100Mi, nodefs.available: 1%, imagefs.available: 1%}
imageGCHighThresholdPercent: 100
