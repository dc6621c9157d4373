# The kubelet's configuration is kubeadm's default. The rest is adapted to a slow machine without a registry.
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
patches: {directory: /etc/kubeadm/patches}
nodeRegistration: {taints: []}
timeouts: {controlPlaneComponentHealthCheck: 20m, kubernetesAPICall: 5m}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: KUBERNETES_VERSION
imageRepository: nodelet.local
encryptionAlgorithm: ECDSA-P256
networking: {podSubnet: 10.244.0.0/16}
dns: {disabled: true}
etcd:
  local:
    imageTag: ETCD_VERSION # determines the flags
    extraArgs: [{name: election-timeout, value: "50000"}, {name: heartbeat-interval, value: "5000"}] # also the request timeout
apiServer:
  extraArgs: [{name: watch-cache, value: "false"}]
controllerManager:
  extraArgs: [{name: leader-elect, value: "false"}]
scheduler:
  extraArgs: [{name: leader-elect, value: "false"}]
---
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: nftables
