// Package kubeadm runs two Kubernetes nodes on one machine, for tests with the real kubeadm. It needs root.
//
// Each node has its own PID, mount, network, UTS, IPC and cgroup namespaces and its own containerd. Its root file system
// is a private directory with overlays of the host's /etc and /usr. A veth pair joins the nodes, and no link leads to
// the host, so clients such as kubectl run inside a node. One memory limit covers both nodes. The program nodeinit is
// PID 1 of each node and stands in for systemd.
//
// The node agent is whichever program Options.Kubelet names, so one test can compare nodelet with the kubelet:
//
//	make test-kubeadm                       # nodelet
//	make test-kubeadm KUBELET=real          # the kubelet
//	make test-kubeadm RUN='drain|upgrade'   # init, join and these steps
//	make test-kubeadm RUN=surface           # replace a kubelet, and compare what add-ons observe of both agents
//	make test-kubeadm RUN=move              # move a standalone machine's application into a cluster, as docs/clusters.md prints it
package kubeadm
