package kubeadm

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"k8s.io/apimachinery/pkg/util/version"

	"nodelet.dev/nodelet/internal/test/testenv"
)

const (
	// ConfigPath is kubeadm's configuration in each node.
	ConfigPath = "/etc/kubeadm/kubeadm.yaml"
	// PatchesDir holds kubeadm's patches in each node. Pass it to kubeadm upgrade.
	PatchesDir = "/etc/kubeadm/patches"

	// memoryBytes limits both nodes together.
	memoryBytes = 10 << 30
	// gateway is an address that no interface has. Node addresses and Service IPs need a default route.
	gateway = "192.0.2.254"
)

// etc is copied to /etc of each node, after the expansion of its variables.
//
//go:embed etc
var etc embed.FS

// Options locate the cluster's binaries. All paths are absolute.
type Options struct {
	// Kubelet is the binary that the nodes run as their kubelet.
	Kubelet string
	// Kubeadm also determines the cluster's version.
	Kubeadm string
	// ControlPlaneDir has etcd, kubectl, kube-proxy and the control plane. If it has coredns, the cluster gets DNS.
	ControlPlaneDir string
	// ContainerdDir has containerd, its shim and ctr.
	ContainerdDir string
	// Programs are added to the PATH of both nodes.
	Programs []string
}

// Cluster is two nodes that are ready for kubeadm.
type Cluster struct {
	ControlPlane, Worker *Node
	// Version is the Kubernetes version that Init installs, such as v1.34.3.
	Version string

	options   Options
	workspace *workspace
}

// Start boots both nodes, starts their containerd and imports the images of Kubernetes and testenv.BusyboxImage.
func Start(ctx context.Context, o Options) (*Cluster, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("cannot start the nodes: they need root")
	}
	w, err := newWorkspace()
	if err != nil {
		return nil, err
	}
	node := func(name, address string) *Node {
		return &Node{Name: name, Address: address, dir: filepath.Join(w.dir, name), cgroup: w.cgroup.child(name)}
	}
	c := &Cluster{ControlPlane: node("control-plane", "192.0.2.1"), Worker: node("worker", "192.0.2.2"), options: o, workspace: w}
	if err := c.start(ctx); err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	return c, nil
}

// Stop kills both nodes and removes their files and cgroups.
func (c *Cluster) Stop() error {
	for _, n := range c.Nodes() {
		n.shutDown()
	}
	return c.workspace.remove()
}

// Nodes returns the control-plane node and the worker.
func (c *Cluster) Nodes() []*Node { return []*Node{c.ControlPlane, c.Worker} }

func (c *Cluster) start(ctx context.Context) error {
	programs, err := c.programs(ctx)
	if err != nil {
		return err
	}
	for _, n := range c.Nodes() {
		if err := n.boot(programs); err != nil {
			return err
		}
	}
	if err := connect(ctx, c.ControlPlane, c.Worker); err != nil {
		return err
	}
	if c.Version, err = c.ControlPlane.Run(ctx, "kubeadm version -o short"); err != nil {
		return err
	}
	for _, n := range c.Nodes() {
		if err := c.provision(ctx, n); err != nil {
			return err
		}
	}
	busybox, err := testenv.Busybox(ctx, "1")
	if err != nil {
		return err
	}
	if err := c.Import(ctx, map[string]v1.Image{testenv.BusyboxImage: busybox}); err != nil {
		return err
	}
	return c.ImportRelease(ctx, c.Version)
}

// programs builds nodeinit and returns the programs of a node by name.
func (c *Cluster) programs(ctx context.Context) (map[string]string, error) {
	o, nodeinit := c.options, filepath.Join(c.workspace.dir, "nodeinit")
	build := exec.CommandContext(ctx, "go", "build", "-o", nodeinit, "nodelet.dev/nodelet/internal/test/kubeadm/nodeinit")
	if out, err := build.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("cannot build nodeinit: %w: %s", err, out)
	}
	programs := map[string]string{}
	for _, path := range append([]string{
		nodeinit, o.Kubelet, o.Kubeadm, o.ControlPlaneDir + "/kubectl",
		o.ContainerdDir + "/containerd", o.ContainerdDir + "/containerd-shim-runc-v2", o.ContainerdDir + "/ctr",
	}, o.Programs...) {
		if _, err := os.Stat(path); err != nil {
			return nil, fmt.Errorf("cannot find a program that make test-kubeadm installs: %w", err)
		}
		programs[filepath.Base(path)] = path
	}
	return programs, nil
}

// provision prepares a node for kubeadm: it writes /etc, configures the network and starts containerd.
func (c *Cluster) provision(ctx context.Context, n *Node) error {
	etcdVersion, err := exec.CommandContext(ctx, c.options.ControlPlaneDir+"/etcd", "--version").Output()
	words := strings.Fields(string(etcdVersion)) // etcd Version: 3.4.16
	if err != nil || len(words) < 3 {
		return errors.Join(fmt.Errorf("cannot read the version of etcd from %q", etcdVersion), err)
	}
	_, noDNS := os.Stat(c.options.ControlPlaneDir + "/coredns")
	variables := strings.NewReplacer("$KUBERNETES_VERSION", c.Version, "$ETCD_VERSION", words[2], "$NO_DNS", strconv.FormatBool(noDNS != nil))
	err = fs.WalkDir(etc, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := etc.ReadFile(path)
		return errors.Join(err, n.WriteFile(ctx, "/"+path, variables.Replace(string(text))))
	})
	if err != nil {
		return err
	}
	_, err = n.Run(ctx, fmt.Sprintf(`
		[ -e /usr/local/bin/kubelet ] || ln -s %q /usr/local/bin/kubelet
		tr -d - < /proc/sys/kernel/random/uuid > /etc/machine-id
		ip link set lo up
		ip address add %s/24 dev eth0
		ip link set eth0 up
		ip route add default via %s
		echo 1 > /proc/sys/net/ipv4/ip_forward
		pause=$(kubeadm config images list --config %s | grep /pause:)
		sed -i "s|^sandbox_image = .*|sandbox_image = '$pause'|" /etc/containerd/config.toml
		systemctl start containerd
		timeout 60 sh -c 'until ctr version; do sleep 0.2; done'`,
		filepath.Base(c.options.Kubelet), n.Address, gateway, ConfigPath))
	return err
}

// preflightFlag lets kubeadm 1.35 and later accept a host with cgroup v1. Older versions keep every check.
func (c *Cluster) preflightFlag() string {
	_, unified := c.workspace.cgroup[cgroupMount]
	if unified || version.MustParse(c.Version).LessThan(version.MajorMinor(1, 35)) {
		return ""
	}
	return " --ignore-preflight-errors SystemVerification"
}

// Init runs kubeadm init on the control-plane node and returns its output.
func (c *Cluster) Init(ctx context.Context) (string, error) {
	return c.ControlPlane.Run(ctx, "kubeadm init --config "+ConfigPath+c.preflightFlag()+" 2>&1")
}

// Join runs kubeadm join on the worker, routes the pod networks and waits until both nodes are Ready.
func (c *Cluster) Join(ctx context.Context) error {
	join, err := c.ControlPlane.Run(ctx, "kubeadm token create --print-join-command")
	if err != nil {
		return err
	}
	if _, err := c.Worker.Run(ctx, join+c.preflightFlag()); err != nil {
		return err
	}
	wait := "kubectl wait --timeout=2m --for=create node/" + c.Worker.Name + "; kubectl wait --timeout=2m --for=condition=Ready nodes --all"
	if _, err := c.ControlPlane.Run(ctx, wait); err != nil {
		return err
	}
	for from, to := range map[*Node]*Node{c.ControlPlane: c.Worker, c.Worker: c.ControlPlane} {
		cidr, err := c.ControlPlane.Run(ctx, "kubectl get node "+to.Name+" -o jsonpath={.spec.podCIDR}")
		if err != nil {
			return err
		}
		if _, err := from.Run(ctx, "ip route add "+cidr+" via "+to.Address); err != nil {
			return err
		}
	}
	return nil
}
