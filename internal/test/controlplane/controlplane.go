package controlplane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/test/needs"
)

const (
	apiPort     = "6443"
	etcdAddress = "http://127.0.0.1:2379"
	// startWait is how long the API server may take to be ready, on a busy machine.
	startWait = 3 * time.Minute
	// serviceRange is the cluster IP range.
	serviceRange = "10.96.0.0/16"
)

// Options configure a control plane. Tools, Dir and Address are required.
type Options struct {
	// Tools is the directory of the programs, as Find returns it.
	Tools string
	// Dir is an empty or missing directory for data, certificates and logs. The caller removes it.
	Dir string
	// Address is the local IP address of the API server. Port 6443 must be free on it, and etcd's ports on loopback.
	Address string
	// FeatureGates is the value of --feature-gates for the API server and the controller manager.
	FeatureGates string
	// Controllers is the value of --controllers for the controller manager; empty for its default set.
	Controllers string
}

// ControlPlane is a running control plane. Only Kubectl is safe for concurrent use.
type ControlPlane struct {
	Options
	authority *authority
	serving   string // certificate of the API server
	admin     string // kubeconfig
	apiServer *process
	processes []*process
}

// Find returns the newest directory of control plane binaries under the repository root. Its error explains how to
// install them.
func Find(root string) (string, error) {
	dirs, err := filepath.Glob(filepath.Join(root, "bin", "tools", "kubernetes-*", "bin"))
	if err != nil || len(dirs) == 0 {
		return "", errors.Join(err, errors.New("cannot find the control plane binaries: install them with `make controlplane`"))
	}
	dir, err := filepath.Abs(slices.Max(dirs))
	if err != nil {
		return "", fmt.Errorf("cannot find the control plane binaries: %w", err)
	}
	return dir, nil
}

// FindForTest is Find for a test. Without a control plane the test is skipped, or fails if CI=true.
func FindForTest(tb testing.TB, root string) string {
	tb.Helper()
	dir, err := Find(root)
	if err != nil {
		needs.Missing(tb, err.Error())
	}
	return dir
}

// ForTest starts a control plane that stops when the test finishes.
func ForTest(tb testing.TB, o Options) *ControlPlane {
	tb.Helper()
	c, err := Start(tb.Context(), o)
	require.NoError(tb, err)
	tb.Cleanup(c.Stop)
	return c
}

// Start starts a control plane. It returns when the API server is ready.
func Start(ctx context.Context, o Options) (*ControlPlane, error) {
	c := &ControlPlane{Options: o}
	if err := c.start(ctx); err != nil {
		c.Stop()
		return nil, err
	}
	return c, nil
}

func (c *ControlPlane) start(ctx context.Context) error {
	err := os.MkdirAll(c.Dir, 0o700)
	if err != nil {
		return err
	}
	if c.authority, err = newAuthority(c.Dir); err != nil {
		return fmt.Errorf("cannot create the certificate authority: %w", err)
	}
	if c.serving, err = c.authority.issue("kube-apiserver", nil, net.ParseIP(c.Address)); err != nil {
		return err
	}
	if c.admin, err = c.Kubeconfig("admin", "system:masters"); err != nil {
		return err
	}
	if _, err := c.run("etcd", "--data-dir", filepath.Join(c.Dir, "etcd"), "--listen-client-urls", etcdAddress,
		"--advertise-client-urls", etcdAddress, "--unsafe-no-fsync", "--log-level", "warn"); err != nil {
		return err
	}
	if err := c.StartAPIServer(ctx); err != nil {
		return err
	}
	_, managerErr := c.run("kube-controller-manager", "--kubeconfig", c.admin, "--leader-elect=false", "--secure-port", "0",
		"--feature-gates", c.FeatureGates, "--controllers", cmp.Or(c.Controllers, "*"), "--kube-api-qps", "500",
		"--service-account-private-key-file", c.authority.keyFile(), "--root-ca-file", c.CAFile(),
		"--flex-volume-plugin-dir", filepath.Join(c.Dir, "flexvolume"), // it creates this directory, by default below /usr
		"--cluster-signing-cert-file", c.CAFile(), "--cluster-signing-key-file", c.authority.keyFile())
	_, schedulerErr := c.run("kube-scheduler", "--kubeconfig", c.admin, "--leader-elect=false", "--secure-port", "0")
	if err := errors.Join(managerErr, schedulerErr); err != nil {
		return err
	}
	return errors.Join(
		c.bind(ctx, "system:kubelet-api-admin", "--user=kube-apiserver"), // the API server's identity toward nodes
		c.bind(ctx, "system:node-bootstrapper", "--group="+Bootstrappers),
		c.bind(ctx, "system:certificates.k8s.io:certificatesigningrequests:nodeclient", "--group="+Bootstrappers),
		c.bind(ctx, "system:certificates.k8s.io:certificatesigningrequests:selfnodeclient", "--group=system:nodes"),
	)
}

// Bootstrappers is the group that may bootstrap nodes.
const Bootstrappers = "system:bootstrappers"

// bind creates a ClusterRoleBinding. subject is a --user or --group flag.
func (c *ControlPlane) bind(ctx context.Context, role, subject string) error {
	name := role[strings.LastIndexByte(role, ':')+1:]
	out, err := c.Kubectl(ctx, "create", "clusterrolebinding", name, "--clusterrole="+role, subject).CombinedOutput()
	if err != nil {
		return fmt.Errorf("cannot bind role %s: %w: %s", role, err, out)
	}
	return nil
}

// Stop kills all components.
func (c *ControlPlane) Stop() {
	for _, p := range slices.Backward(c.processes) {
		p.kill()
	}
}

// PIDs returns the process IDs of the running components.
func (c *ControlPlane) PIDs() (pids []int) {
	for _, p := range c.processes {
		if p.running() {
			pids = append(pids, p.process.Pid)
		}
	}
	return pids
}

func (c *ControlPlane) run(name string, args ...string) (*process, error) {
	p, err := start(exec.Command(filepath.Join(c.Tools, name), args...), c.log(name)) //nolint:noctx // Stop kills it
	if err == nil {
		c.processes = append(c.processes, p)
	}
	return p, err
}

func (c *ControlPlane) log(name string) string { return filepath.Join(c.Dir, name+".log") }

// Server is the URL of the API server.
func (c *ControlPlane) Server() string { return "https://" + net.JoinHostPort(c.Address, apiPort) }

// CAFile returns the path of the CA certificate for the API server and its clients.
func (c *ControlPlane) CAFile() string { return c.authority.caFile() }

// StartAPIServer starts or restarts the API server, and waits until it is ready.
func (c *ControlPlane) StartAPIServer(ctx context.Context) error {
	key := c.authority.keyFile()
	config, err := kubeclient.Load(c.admin)
	if err != nil {
		return err
	}
	if err := rest.LoadTLSFiles(config); err != nil {
		return err
	}
	// client-go reloads files in goroutines that end only with a garbage collection, which fails leak checks.
	config.CAFile, config.CertFile, config.KeyFile = "", "", ""
	client, err := kubeclient.New(config, "controlplane")
	if err != nil {
		return err
	}
	if c.apiServer, err = c.run("kube-apiserver", "--etcd-servers", etcdAddress, "--bind-address", c.Address, "--secure-port", apiPort,
		"--tls-cert-file", c.serving, "--tls-private-key-file", key, "--client-ca-file", c.CAFile(),
		"--kubelet-certificate-authority", c.CAFile(), "--kubelet-client-certificate", c.serving,
		"--kubelet-client-key", key, "--kubelet-preferred-address-types", "InternalIP",
		"--service-account-issuer", "https://kubernetes.default.svc", "--service-account-key-file", key,
		"--service-account-signing-key-file", key, "--service-cluster-ip-range", serviceRange,
		"--allow-privileged", // as with kubeadm
		"--authorization-mode", "Node,RBAC", "--enable-admission-plugins", "NodeRestriction", "--feature-gates", c.FeatureGates); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	for {
		err := client.Core.Get().AbsPath("/readyz").Do(ctx).Error()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil || !c.apiServer.running() {
			log, _ := os.ReadFile(c.log("kube-apiserver"))
			return fmt.Errorf("the API server did not become ready: %w\n%s", err, log[max(0, len(log)-4000):])
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// StartProxy starts kube-proxy for a node. It changes the firewall of the caller's network namespace.
func (c *ControlPlane) StartProxy(node string) error {
	_, err := c.run("kube-proxy", "--kubeconfig", c.admin, "--hostname-override", node, "--proxy-mode", "nftables",
		"--conntrack-max-per-core", "0") // the size of the conntrack table is global
	return err
}

// KillAPIServer simulates an API server crash. The other components keep running.
func (c *ControlPlane) KillAPIServer() { c.apiServer.kill() }

// Admin returns the path of the kubeconfig of an administrator.
func (c *ControlPlane) Admin() string { return c.admin }

// Kubectl returns a kubectl command with administrator credentials.
func (c *ControlPlane) Kubectl(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, filepath.Join(c.Tools, "kubectl"), append([]string{"--kubeconfig", c.admin}, args...)...)
}

// Kubeconfig writes a kubeconfig for a user in the given groups, and returns its path.
func (c *ControlPlane) Kubeconfig(user string, groups ...string) (string, error) {
	certificate, err := c.authority.issue(user, groups, nil)
	if err != nil {
		return "", err
	}
	config := clientcmdapi.NewConfig()
	config.Clusters["test"] = &clientcmdapi.Cluster{Server: c.Server(), CertificateAuthority: c.CAFile()}
	config.AuthInfos[user] = &clientcmdapi.AuthInfo{ClientCertificate: certificate, ClientKey: c.authority.keyFile()}
	config.Contexts["test"] = &clientcmdapi.Context{Cluster: "test", AuthInfo: user}
	config.CurrentContext = "test"
	path := filepath.Join(c.Dir, user+".kubeconfig")
	return path, clientcmd.WriteToFile(*config, path)
}
