// Package cluster is the client of a remote control plane. [Source] delivers the pods bound to this node, and
// [Reporter] writes their status. A pod is delivered once all its references are resolved or known to be
// missing; until then it is never treated as deleted.
//
//   - registration maintains the Node and its Lease.
//   - certificates bootstraps and rotates the node's certificates.
//
// A Ready node stays Ready while the runtime is away for up to 30 seconds, and while the agent restarts.
//
// # Mirror pods
//
// The mirror's name is the one in CNI arguments, CRI labels and the pod-resources API. A pod that already runs under its
// manifest's name keeps that until it gets a new sandbox, as after a reboot. It also keeps it if the mirror's would make the
// name of its log directory longer than 255 bytes.
//
// A mirror has the priority class of its pod, unless the cluster lacks that class. After an image change it keeps the old image
// and hash until the new container exists, which is what kubeadm upgrade waits for.
//
// # The CSINode
//
// A driver's entry is removed when the driver stops, and its topology labels stay on the Node. After a restart of the agent,
// drivers have two minutes to register again. A node that never had a driver has no CSINode.
//
// # Small differences from the kubelet
//
//   - A pod's directory has claim-marks, no plugins, and volumes only if it needs it. The directories of volume types have
//     mode 0750.
//   - ConfigMap volumes are in memory. Only root can write to the directories of ConfigMap, Secret, downward API and projected
//     volumes. All users can write to an emptyDir on huge pages.
//   - The mount of a local volume is private, and writable on the host even for a read-only claim.
//   - A block volume has no loop device and no second mount in volumeDevices/PVNAME/dev.
//   - Sandboxes and containers have additional nodelet.dev/ labels and annotations. Sandboxes record the grace period and lack
//     kubernetes.io/config.seen. io.kubernetes.container.hash has other values.
//   - CRI requests omit ports that need no forwarding, the runtime's defaults, and limits that the node cannot enforce.
//     Supplemental groups are in another order.
//   - A local pod's UID, as in K8S_POD_UID and log paths, is only in its mirror's annotation kubernetes.io/config.mirror.
//     kubernetes.io/config.hash differs, because an image swap must change it but keeps the UID.
//   - Immutable ConfigMaps and Secrets stay watched, so that a pod sees one that is deleted and created again.
//   - The cluster's Services, except headless ones, and the objects that pods refer to are stored for offline reboots;
//     Secrets only with cacheClusterSecrets. Each change of a pod compares them with the stored copies, which takes about 4 ms of CPU
//     time per 100 objects.
package cluster
