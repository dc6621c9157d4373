package config

import (
	"io/fs"
	"path/filepath"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Directories used when nodelet is invoked as kubelet.
const (
	// KubeletRoot is emptied by kubeadm reset.
	KubeletRoot = "/var/lib/kubelet"
	// KubeletDropInDir holds nodelet's own settings, which kubeadm would overwrite in the kubelet's file.
	KubeletDropInDir = "/etc/nodelet/kubelet.d"
)

// PluginRoot returns the parent of the plugin socket directories. With the default root directory it is the kubelet's
// root, which plugins hard-code. Otherwise it is root itself.
func PluginRoot(root string) string {
	if filepath.Clean(root) == Default().RootDirectory {
		return KubeletRoot
	}
	return root
}

// KubeletSources are the additional configuration sources when nodelet is invoked as kubelet.
type KubeletSources struct {
	// Dir holds drop-ins, *.conf at any depth. It may be empty.
	Dir string
}

// FindKubelet returns the sources that the kubelet's flags name.
func FindKubelet(flags map[string]string) Sources {
	return Sources{
		File: flags[FlagConfig], FileRequired: true, Dir: KubeletDropInDir, Flags: flags, Kubelet: &KubeletSources{Dir: flags[FlagConfigDir]},
	}
}

// RunsAsKubelet reports whether nodelet was invoked as kubelet. It is false for nodelet run, even if that joins a cluster.
func (c *Configuration) RunsAsKubelet() bool { return c.asKubelet }

// SetRunsAsKubelet records whether nodelet was invoked as kubelet.
func (c *Configuration) SetRunsAsKubelet(asKubelet bool) { c.asKubelet = asKubelet }

// kubeletDefault returns the defaults when nodelet is invoked as kubelet, which include the kubelet's paths and ports.
func kubeletDefault() Configuration {
	c := Default()
	c.ClaimsDirectory = filepath.Join(c.RootDirectory, "claims")
	c.RootDirectory, c.CertDirectory = KubeletRoot, filepath.Join(KubeletRoot, "pki")
	c.StaticPodPath, c.HealthzPort, c.CgroupRoot = "", 10248, "/"+kubepods
	c.EnforceNodeAllocatable, c.ShutdownGracePeriod = []string{enforcePods}, &metav1.Duration{}
	c.CacheClusterSecrets = new(false)
	return c
}

// kubepods is the cgroup below the kubelet's cgroupRoot that holds all pods.
const kubepods = "kubepods"

// nestCgroupRoot appends /kubepods to cgroupRoot. The kubelet adds that level implicitly, and nodelet does not.
func nestCgroupRoot(explicit *value) {
	if v := explicit.fields["cgroupRoot"]; v != nil {
		root, _ := v.scalar.(string)
		v.scalar = strings.TrimSuffix(root, "/") + "/" + kubepods
	}
}

// kubeletDropIns returns the *.conf files below a directory in lexical order.
func kubeletDropIns(dir string) (paths []string, err error) {
	// The separator makes the walk follow dir if it is a symbolic link.
	err = filepath.WalkDir(dir+string(filepath.Separator), func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && filepath.Ext(path) == ".conf" {
			paths = append(paths, path)
		}
		return err
	})
	return paths, err
}
