package registration

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/util/version"
	apiversion "k8s.io/apimachinery/pkg/version"
	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

const (
	// kubernetesVersion is the Kubernetes release whose node API nodelet implements. It follows go.mod.
	kubernetesVersion = "v1.38.0"
	// VersionFile is the file in the root directory that holds the cluster's version for kubelet --version and the next start.
	VersionFile = "cluster-version"
	// versionTimeout limits one query of kubeadm or the API server.
	versionTimeout = 5 * time.Second
	// versionPeriod is the polling period for control plane upgrades.
	versionPeriod = 5 * time.Minute
)

// Version is the kubelet version that the node reports. The skew policy allows no kubelet that is newer than its API
// server, and nodelet works with older ones, so it reports the lower of the two.
type Version struct {
	file, nodelet string
	cluster       atomic.Pointer[string]
}

// LoadVersion starts with the cluster's version as last stored in a root directory, or else that of the installed kubeadm.
func LoadVersion(ctx context.Context, rootDir, nodelet string) *Version {
	v := &Version{file: filepath.Join(rootDir, VersionFile), nodelet: nodelet}
	known := readlimit.Text(v.file)
	if known == "" {
		ctx, cancel := context.WithTimeout(ctx, versionTimeout)
		defer cancel()
		out, _ := exec.CommandContext(ctx, "kubeadm", "version", "-o", "short").Output() // it need not be installed
		known = strings.TrimSpace(string(out))
	}
	v.cluster.Store(&known)
	return v
}

// StandaloneVersion returns the version of a node without a cluster.
func StandaloneVersion(nodelet string) string {
	v := &Version{nodelet: nodelet}
	v.cluster.Store(new(string))
	return v.String()
}

// String returns a semantic version such as v1.34.3+nodelet-1.2.3.
func (v *Version) String() string {
	lower := version.MustParseGeneric(kubernetesVersion)
	if clusterVersion, err := version.ParseGeneric(*v.cluster.Load()); err == nil && clusterVersion.LessThan(lower) {
		lower = clusterVersion
	}
	allowed := func(r rune) rune {
		if r >= '0' && r <= '9' || r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r == '.' || r == '-' {
			return r
		}
		return '-'
	}
	suffix := strings.Map(allowed, strings.TrimPrefix(v.nodelet, "v"))
	return fmt.Sprintf("v%d.%d.%d+nodelet-%s", lower.Major(), lower.Minor(), lower.Patch(), suffix)
}

// Refresh queries the API server's version once, and stores a change. It reports whether the server answered.
func (v *Version) Refresh(ctx context.Context, client rest.Interface) bool {
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	var info apiversion.Info
	body, err := client.Get().AbsPath("/version").SetHeader("Accept", "application/json").DoRaw(ctx)
	if err == nil {
		err = json.Unmarshal(body, &info)
	}
	if err != nil { // the Node's status reports an unreachable server
		klog.V(3).InfoS("Cannot query the version of the cluster", "err", err)
		return false
	}
	v.cluster.Store(&info.GitVersion)
	if readlimit.Text(v.file) != info.GitVersion {
		if err := atomicfile.Replace(v.file, []byte(info.GitVersion+"\n"), 0o644); err != nil {
			klog.ErrorS(err, "Cannot store the version of the cluster")
		}
	}
	return true
}

// Run repeats Refresh until ctx is done. refreshed is the result of the previous call.
func (v *Version) Run(ctx context.Context, client rest.Interface, refreshed bool) {
	for {
		pause := updatePeriod
		if refreshed {
			pause = versionPeriod
		}
		if !host.Sleep(ctx, pause) {
			return
		}
		refreshed = v.Refresh(ctx, client)
	}
}
